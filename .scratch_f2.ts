import { ModelNode, steady, burst } from "./tests/support/event_loop.ts";
let s=1; const rnd=()=>(s=(Math.imul(s,1103515245)+12345)>>>0,(s>>>8)/2**24), pick=l=>l[Math.floor(rnd()*l.length)];
const ratios=[];
for (let seed=1;seed<=+(process.argv[2]??300);seed++){ s=seed*7919; rnd(); rnd();
 const plans=[], blocks=[], desc=[];
 for (let m=0,n=pick([1,2,3]);m<n;m++){ const sh={method:"m"+m,holds:pick([0.02,0.02,1,10,100,500]),...pick([{}, {before:0},{before:3},{before:20},{before:200},{before:1000},{before:20,after:20},{before:0,after:50}])};
  const from=pick([0,500,2000]);
  if (rnd()<.5){const c=Math.ceil(Math.min(3000,pick([300,1000,3000])/sh.holds)); plans.push(...burst(c,{...sh,at:from})); desc.push({burst:c,from,...sh})}
  else {const every=Math.max(2,sh.holds/pick([.3,.6,.9,1.2,2])), until=from+pick([1000,4000]); plans.push(...steady({from,until,every},sh)); desc.push({every,from,until,...sh})} }
 if (rnd()<0){const ms=pick([60,300,1000]),gap=pick([2,3,10]); for(let at=100;at<5000;at+=ms*gap) blocks.push([at,ms]); desc.push({ms,gap})}
 const run=(queue,timeout)=>{const n=new ModelNode({queue}); blocks.forEach(b=>n.block(...b)); return Math.max(...n.run(plans.map(p=>({...p,timeout}))).map(r=>r.refusal?1e5:r.endedAt-r.at))};
 const a=run(false), T=Math.max(a*1.15,500), b=run(true,T); ratios.push({seed,a:Math.round(a),b:Math.round(b),r:b/Math.max(a,500),desc:JSON.stringify(desc)});
}
ratios.sort((x,y)=>y.r-x.r); console.log([1.02,1.1,1.25,1.5].map(k=>ratios.filter(x=>x.r>k).length)); for(const x of ratios.slice(0,10)) console.log(x.seed,x.a,x.b,x.desc);
