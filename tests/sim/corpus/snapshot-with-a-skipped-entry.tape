# seed 1486871406112066: liveness: every replica fetches a snapshot with the effects of an entry that is then skipped
plan {"seed":1486871406112066,"nodes":3,"spares":0,"groups":1,"clients":1,"pipelines":1,"storage":"Memory","safety":20000000000,"liveness":60000000000,"faults":{"drop":0,"duplicate":0,"delay":0,"replay":0,"partition":true,"one_way":false,"flap":false,"clog":false,"reset":false,"kill":true,"hunt":false,"power":false,"disk_error":false,"full":false,"flip":false,"lie":false,"slow":false,"wipe":false,"pause":false,"transfer":false,"low_space":false,"clock":false,"calendars":false,"alarm":false,"members":false,"leadership":false,"upgrade":false,"import":false,"cluster":false,"fsms":false,"poison":true,"sequels":false,"addresses":false,"replicas":false},"atlas":{"nodes":[],"unbounded":false},"fault_interval":400000000,"leases":0,"traps":40,"settings":{"election_timeout":150,"heartbeat_interval":15,"pre_vote":true,"clock_drift":18,"quiesce_after":1,"max_append_bytes":64,"max_append_entries":1,"max_inflight_appends":3,"max_inflight_bytes":256,"max_uncommitted_bytes":1048576,"cache_bytes":0,"max_pending_reads":1,"max_group_commands":3,"max_queued_commands":256,"max_inflight_groups":256,"max_log_reads":16,"max_log_read_bytes":1048576,"retained_entries":40,"applied_hint_entries":1,"checkpoint_entries":12,"anchor_commits":8,"notice_time":2,"images":true,"focused":false,"zones":false,"methods":false,"rows":false},"disk_latency":1000000,"network_latency":25000000,"errand_time":50000000,"placing":{"zones":false,"sizes":false,"hasty":false}}
violates liveness
requests 1-134
at 470874652 {"Cut":{"side":[2],"outwards":true,"inwards":true,"time":50006466}}
at 889790222 {"Cut":{"side":[2],"outwards":true,"inwards":true,"time":453826594}}
at 1376413075 {"Stop":{"node":3,"power":false,"time":798166372}}
at 1952947074 {"Stop":{"node":1,"power":false,"time":580223368}}
at 2670066306 {"Cut":{"side":[2],"outwards":true,"inwards":true,"time":396313819}}
at 3127410402 {"Cut":{"side":[1,3],"outwards":true,"inwards":true,"time":800561117}}
at 3256239605 {"Cut":{"side":[1,2,3],"outwards":true,"inwards":true,"time":633990312}}
at 3910667807 {"Poison":{"node":1,"fsm":1,"weak":[1,2,3]}}
at 4182689643 {"Cut":{"side":[1],"outwards":true,"inwards":true,"time":496732561}}
at 4719331026 {"Poison":{"node":2,"fsm":1,"weak":[1,2,3]}}
at 5354689115 {"Poison":{"node":2,"fsm":1,"weak":[1,2,3]}}
at 6019219738 {"Poison":{"node":2,"fsm":1,"weak":[1,2,3]}}
at 6599248422 {"Poison":{"node":2,"fsm":1,"weak":[2,3]}}
at 7195450747 {"Cut":{"side":[1,3],"outwards":true,"inwards":true,"time":778052957}}
at 7524215102 {"Poison":{"node":1,"fsm":1,"weak":[1]}}
at 8019020612 {"Cut":{"side":[3],"outwards":true,"inwards":true,"time":835414552}}
at 8356482132 {"Stop":{"node":3,"power":false,"time":52546827}}
at 9107110140 {"Bridge":{"node":3,"side":[2],"time":310006339}}
at 9600813228 {"Cut":{"side":[1],"outwards":true,"inwards":true,"time":818722691}}
at 9890871900 {"Poison":{"node":1,"fsm":1,"weak":[1]}}
at 10307947530 {"Poison":{"node":3,"fsm":1,"weak":[1,2,3]}}
at 10830140232 {"Cut":{"side":[3],"outwards":true,"inwards":true,"time":499219880}}
at 11071455350 {"Stop":{"node":1,"power":false,"time":648445133}}
at 11668848197 {"Poison":{"node":3,"fsm":1,"weak":[1,2,3]}}
at 12421943834 {"Cut":{"side":[1,2],"outwards":true,"inwards":true,"time":664360661}}
at 12749382633 {"Poison":{"node":2,"fsm":1,"weak":[2,3]}}
