import { ModelNode, steady } from "./tests/support/event_loop.ts";
for (const [holds,timeout] of [[1,2000],[10,2000],[100,2000],[10,300]]) for (const sh of [{}, {before:0,after:0},{before:20,after:0},{before:3},{before:20},{before:200},{before:20,after:20},{before:0,after:50}]) { let line=`${holds} T${timeout} ${JSON.stringify(sh)}`.padEnd(36);
for (const load of [1.2,2,10]) {
 if (holds==1&&load==10&&!process.argv[2]) continue;
 const n = new ModelNode();
 const r = n.run([...steady({until:12000,every:holds/load},{...sh,holds,timeout}), ...steady({from:12000,until:17000,every:holds*5},{...sh,holds,timeout}), ...steady({until:12000,every:10},{method:"ping",before:5,holds:0.01,timeout:1000})]);
 const u=r.filter(x=>!x.method&&x.isAnswered&&x.endedAt>4000&&x.endedAt<12000).length*holds/8000;
 const sh2=l=>(l.filter(x=>x.isAnswered).length/l.length).toFixed(2);
 line+=` | ${load}x u${u.toFixed(2)} r${sh2(r.filter(x=>!x.method&&x.at>15000))} p${sh2(r.filter(x=>x.method&&x.at>4000))} L${Math.round(Math.max(...n.turns.map(t=>t.took)))}/${Math.round(Math.max(...n.turns.filter(t=>t.at>4000).map(t=>t.took)))}`.padEnd(37);
} console.log(line)}
