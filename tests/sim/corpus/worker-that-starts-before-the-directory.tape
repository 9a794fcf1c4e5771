# seed 4610000001804: liveness: 0 clients still wait; g0 has committed 21, applied n1: Some(21) n2: Some(21) n3: Some(21) n4: Some(21) n5: Some(21); g12 has committed 4503599627370516, applied n1: Some(4503599627370516) n2: Some(4503599627370516) n3: Some(4503599627370516) n4: Some(0) n5: Some(4503599627370516)
plan {"seed":4610000001804,"nodes":3,"spares":2,"groups":1,"clients":1,"pipelines":0,"storage":"Memory","safety":15000000000,"liveness":60000000000,"faults":{"drop":20,"duplicate":0,"delay":20,"replay":0,"partition":true,"one_way":true,"flap":false,"clog":false,"reset":false,"kill":false,"hunt":true,"power":true,"disk_error":false,"full":false,"flip":false,"lie":false,"slow":false,"wipe":false,"pause":false,"transfer":false,"low_space":false,"clock":true,"calendars":false,"alarm":false,"members":true,"leadership":true,"upgrade":false,"import":false,"cluster":false,"fsms":false,"poison":false,"sequels":false,"addresses":false},"atlas":{"nodes":[1],"unbounded":false},"fault_interval":150000000,"leases":0,"traps":0,"settings":{"election_timeout":300,"heartbeat_interval":30,"pre_vote":true,"clock_drift":37,"quiesce_after":1,"max_append_bytes":1048576,"max_append_entries":4,"max_inflight_appends":32,"max_inflight_bytes":256,"max_uncommitted_bytes":600,"cache_bytes":500,"max_pending_reads":1,"max_group_commands":1,"max_queued_commands":256,"max_inflight_groups":256,"max_log_reads":1,"max_log_read_bytes":1,"retained_entries":5,"applied_hint_entries":16,"checkpoint_entries":60,"anchor_commits":8,"notice_time":0,"images":false,"focused":false,"zones":false,"methods":false},"disk_latency":1000000,"network_latency":8000000,"errand_time":5000000}
violates liveness
requests 13-17 19-26
at 133405358 {"Cut":{"side":[1,4],"outwards":true,"inwards":false,"time":1230800813}}
at 797719559 {"Cut":{"side":[2,3,4,5],"outwards":true,"inwards":true,"time":1659256995}}
at 1141591132 {"Cut":{"side":[1,5],"outwards":false,"inwards":true,"time":599444382}}
at 1325623901 {"Transfer":{"node":2,"to":5}}
at 1388596119 {"Hunt":{"time":11729699382}}
at 1501282430 {"Cut":{"side":[3,5],"outwards":false,"inwards":true,"time":854228418}}
at 1575163634 {"Cut":{"side":[3],"outwards":false,"inwards":true,"time":1004657277}}
at 1617610069 {"Drift":{"node":2,"drift":2299}}
at 1793386243 {"Members":{"node":4,"changes":[{"Remove":2}],"passage":"Auto"}}
at 2011884211 {"Members":{"node":4,"changes":[{"Voter":1}],"passage":"Auto"}}
at 2095738948 {"Cut":{"side":[1,2,4],"outwards":true,"inwards":true,"time":1104224682}}
at 2642072941 {"Transfer":{"node":2,"to":3}}
at 2724640472 {"Stop":{"node":2,"power":true,"time":869780568}}
at 2864790288 {"Members":{"node":3,"changes":[{"Witness":4}],"passage":"Implicit"}}
at 3132154570 {"Drift":{"node":5,"drift":-24956}}
at 3565889528 {"Members":{"node":1,"changes":[{"Witness":5},{"Voter":1}],"passage":"Auto"}}
at 3687558866 {"Members":{"node":1,"changes":[{"Remove":4},{"Learner":3}],"passage":"Implicit"}}
at 3972379408 {"Priority":{"node":2,"priority":1}}
at 4198716235 {"Members":{"node":1,"changes":[{"Remove":5}],"passage":"Implicit"}}
at 4576471515 {"PowerSoon":{"node":4,"operations":53}}
at 4810847269 {"Members":{"node":1,"changes":[{"Voter":2}],"passage":"Auto"}}
at 4979016068 {"Stop":{"node":5,"power":true,"time":431789016}}
at 5129153356 {"Cut":{"side":[1,2,4],"outwards":false,"inwards":true,"time":1235026106}}
at 5245895458 {"Hunt":{"time":11514879195}}
at 5730969709 {"Transfer":{"node":3,"to":3}}
at 6702379426 {"Members":{"node":4,"changes":[{"Voter":1},{"Learner":5}],"passage":"Auto"}}
at 6844775811 {"Cut":{"side":[2,5],"outwards":true,"inwards":false,"time":1162624347}}
at 7209993744 {"Members":{"node":3,"changes":[{"Witness":3}],"passage":"Explicit"}}
at 7336443908 {"Bridge":{"node":4,"side":[5],"time":732636962}}
at 13629809407 {"Stop":{"node":3,"power":true,"time":1771421852}}
