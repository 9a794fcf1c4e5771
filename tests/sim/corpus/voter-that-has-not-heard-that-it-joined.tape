# seed 2001786270772080301: atlas: most of the disks are good, and no quorum is left
plan {"seed":1786270772080301,"nodes":3,"spares":3,"groups":2,"clients":3,"pipelines":2,"storage":"Redb","safety":5000000000,"liveness":120000000000,"faults":{"drop":0,"duplicate":0,"delay":0,"replay":0,"partition":false,"one_way":false,"flap":false,"clog":false,"reset":false,"kill":true,"hunt":false,"power":true,"disk_error":false,"full":false,"flip":false,"lie":true,"slow":false,"wipe":false,"pause":false,"transfer":false,"low_space":false,"clock":false,"calendars":false,"alarm":false,"members":false,"leadership":false,"upgrade":false,"import":false,"cluster":false,"fsms":false,"poison":false,"sequels":false,"addresses":false,"replicas":true},"atlas":{"nodes":[1],"unbounded":false},"fault_interval":120000000,"leases":0,"traps":0,"settings":{"election_timeout":150,"heartbeat_interval":15,"pre_vote":false,"clock_drift":18,"quiesce_after":1,"max_append_bytes":64,"max_append_entries":64,"max_inflight_appends":1,"max_inflight_bytes":256,"max_uncommitted_bytes":1048576,"cache_bytes":0,"max_pending_reads":1,"max_group_commands":256,"max_queued_commands":1,"max_inflight_groups":1,"max_log_reads":16,"max_log_read_bytes":1048576,"retained_entries":40,"applied_hint_entries":16,"checkpoint_entries":60,"anchor_commits":1,"notice_time":2,"images":true,"focused":false,"zones":false,"methods":false,"rows":false},"disk_latency":15000000,"network_latency":2000000,"errand_time":300000000,"placing":{"zones":false,"sizes":false,"hasty":true}}
violates atlas
requests 1-33 40-41
at 346489962 {"Stop":{"node":2,"power":false,"time":465581724}}
at 592269882 {"Lie":{"node":1,"file":"Snapshot","time":616503118}}
at 692360988 {"Stop":{"node":1,"power":false,"time":402775636}}
at 946092227 {"Stop":{"node":3,"power":false,"time":257102484}}
at 1178894517 {"Join":{"role":"Learner","time":13695308840}}
at 1355507735 {"ReplaceAfter":{"seconds":20}}
at 1440664307 {"StopAll":{"power":true,"time":70713875}}
at 1615353972 {"Create":{"fsm":3}}
at 2332969106 {"Lie":{"node":1,"file":"Snapshot","time":129312586}}
at 2548627330 {"Replicas":{"fsm":2,"count":3}}
at 3146968642 {"Replicas":{"fsm":1,"count":5}}
at 3436353159 {"PowerSoon":{"node":3,"operations":30}}
at 3781956569 {"Lie":{"node":1,"file":"Log","time":635956314}}
at 3812381613 {"Stop":{"node":2,"power":true,"time":274851190}}
