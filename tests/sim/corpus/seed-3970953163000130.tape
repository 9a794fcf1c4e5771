# seed 3970953163000130: recovery: n2 g6: snapshot snapshots/g6-00004503599627370683-13-1d604fcd3ad57a1b.snapshot does not exist
plan {"seed":3970953163000130,"nodes":3,"spares":0,"groups":1,"clients":6,"pipelines":0,"storage":"Memory","safety":20000000000,"liveness":60000000000,"faults":{"drop":0,"duplicate":0,"delay":0,"replay":0,"partition":true,"one_way":false,"flap":false,"clog":false,"reset":false,"kill":true,"hunt":false,"power":false,"disk_error":false,"full":false,"flip":false,"lie":false,"slow":false,"wipe":false,"pause":false,"transfer":false,"low_space":false,"clock":false,"calendars":false,"alarm":false,"members":false,"leadership":false,"upgrade":false,"import":false,"cluster":false,"fsms":false,"poison":true,"sequels":false,"addresses":false},"atlas":{"nodes":[],"unbounded":false},"fault_interval":400000000,"leases":900,"traps":10,"settings":{"election_timeout":150,"heartbeat_interval":15,"pre_vote":true,"clock_drift":18,"quiesce_after":0,"max_append_bytes":1048576,"max_append_entries":1,"max_inflight_appends":1,"max_inflight_bytes":1048576,"max_uncommitted_bytes":600,"cache_bytes":0,"max_pending_reads":64,"max_group_commands":3,"max_queued_commands":1,"max_inflight_groups":1,"max_log_reads":16,"max_log_read_bytes":1,"retained_entries":5,"applied_hint_entries":16,"checkpoint_entries":25,"anchor_commits":8,"notice_time":2,"images":true,"focused":false,"zones":false,"methods":false},"disk_latency":15000000,"network_latency":8000000,"errand_time":5000000}
violates recovery
requests 1-316 321-756
at 261166116 {"Cut":{"side":[1],"outwards":true,"inwards":true,"time":789077006}}
at 818598997 {"Cut":{"side":[1,2],"outwards":true,"inwards":true,"time":564847303}}
at 1076228134 {"Stop":{"node":1,"power":false,"time":303381196}}
at 1771121211 {"Stop":{"node":3,"power":false,"time":482137424}}
at 2486708703 {"Cut":{"side":[1,2],"outwards":true,"inwards":true,"time":764761325}}
at 2898148048 {"Stop":{"node":3,"power":false,"time":692279686}}
at 3693312768 {"Poison":{"node":1,"fsm":1,"weak":[1,2]}}
at 4264361045 {"Poison":{"node":3,"fsm":1,"weak":[1,2,3]}}
at 4452629669 {"Stop":{"node":3,"power":false,"time":689272420}}
at 4680247142 {"Poison":{"node":1,"fsm":1,"weak":[1,2,3]}}
at 5010305873 {"Stop":{"node":1,"power":false,"time":783528044}}
at 5513086078 {"Poison":{"node":2,"fsm":1,"weak":[1]}}
at 6125127206 {"Poison":{"node":2,"fsm":1,"weak":[2]}}
at 6794738990 {"Stop":{"node":2,"power":false,"time":219413921}}
at 7453612361 {"Stop":{"node":1,"power":false,"time":297825442}}
at 7565530457 {"Stop":{"node":3,"power":false,"time":102400498}}
at 7814811384 {"Stop":{"node":2,"power":false,"time":809422478}}
at 7980483865 {"Cut":{"side":[1,3],"outwards":true,"inwards":true,"time":832539811}}
at 8215395821 {"Poison":{"node":3,"fsm":1,"weak":[1,2,3]}}
at 8931871409 {"Cut":{"side":[2,3],"outwards":true,"inwards":true,"time":154734272}}
at 9657669265 {"Poison":{"node":3,"fsm":1,"weak":[1,2,3]}}
at 10227103383 {"Poison":{"node":3,"fsm":1,"weak":[3]}}
at 11327099465 {"Stop":{"node":2,"power":false,"time":627066493}}
