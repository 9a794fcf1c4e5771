# seed 4610000000274: liveness: 0 clients still wait; n3 has not got its role; g0 has committed 29, applied n1: None n2: Some(29) n3: Some(29) n4: None; g5 has committed 4503599627370624, applied n1: None n2: Some(4503599627370624) n3: Some(4503599627370624) n4: None
plan {"seed":4610000000274,"nodes":2,"spares":2,"groups":1,"clients":3,"pipelines":2,"storage":"Memory","safety":13000000000,"liveness":60000000000,"faults":{"drop":0,"duplicate":0,"delay":0,"replay":0,"partition":false,"one_way":false,"flap":false,"clog":false,"reset":true,"kill":true,"hunt":false,"power":true,"disk_error":false,"full":false,"flip":false,"lie":false,"slow":false,"wipe":false,"pause":false,"transfer":false,"low_space":false,"clock":true,"calendars":false,"alarm":false,"members":false,"leadership":false,"upgrade":true,"import":false,"cluster":true,"fsms":false,"poison":false,"sequels":false,"addresses":false},"atlas":{"nodes":[],"unbounded":false},"fault_interval":150000000,"leases":0,"traps":0,"settings":{"election_timeout":600,"heartbeat_interval":60,"pre_vote":true,"clock_drift":75,"quiesce_after":0,"max_append_bytes":1048576,"max_append_entries":4,"max_inflight_appends":32,"max_inflight_bytes":1048576,"max_uncommitted_bytes":1048576,"cache_bytes":500,"max_pending_reads":64,"max_group_commands":1,"max_queued_commands":256,"max_inflight_groups":1,"max_log_reads":16,"max_log_read_bytes":1,"retained_entries":5,"applied_hint_entries":1,"checkpoint_entries":10000,"anchor_commits":8,"notice_time":0,"images":false,"focused":false,"zones":false,"methods":false},"disk_latency":4000000,"network_latency":2000000,"errand_time":1000000000}
violates liveness
requests 1 4-8
at 252863186 {"Reset":{"node":1,"peer":2}}
at 475790084 {"Drift":{"node":2,"drift":-36709}}
at 580863963 {"Upgrade":{"node":2,"version":1,"fails":null}}
at 779269931 {"Reset":{"node":2,"peer":3}}
at 1510373561 {"Upgrade":{"node":2,"version":2,"fails":null}}
at 1772356404 {"Remove":{"node":1}}
at 2536652619 {"StopAll":{"power":false,"time":2544129565}}
at 2683730081 {"Role":{"node":3,"role":"Voter"}}
at 2934552832 {"Remove":{"node":4}}
at 3298514234 {"Upgrade":{"node":4,"version":2,"fails":null}}
at 6947751553 {"Stop":{"node":1,"power":false,"time":2035619711}}
at 7170456635 {"Remove":{"node":2}}
at 7229367986 {"Upgrade":{"node":2,"version":2,"fails":"Refuses"}}
at 7562627951 {"Stop":{"node":2,"power":true,"time":3311131423}}
at 7980637527 {"Join":{"role":"Voter","time":5688593240}}
at 9538278675 {"Upgrade":{"node":4,"version":3,"fails":null}}
at 11171054261 {"Drain":{"node":1,"time":2070071078}}
at 11631914545 {"Reset":{"node":1,"peer":2}}
at 12513098066 {"Stop":{"node":1,"power":true,"time":3334023587}}
