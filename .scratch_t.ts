import { ModelNode, steady, burst } from "./tests/support/event_loop.ts";
const show=(o,p)=>{const n=new ModelNode(o); const r=n.run(p); console.log(Math.round(Math.max(...r.map(x=>x.endedAt-x.at))), n.turns.filter(t=>t.took>45).slice(0,36).map(t=>Math.round(t.at)+"+"+Math.round(t.took)).join(" ")); return r}
for (const [queue,timeout] of [[false,2000],[true,2000],[true,200000]]) show({queue},steady({until:3000,every:8},{before:200,holds:10,timeout}));
