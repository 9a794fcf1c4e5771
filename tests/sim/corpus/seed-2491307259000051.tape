# seed 2491307259000051: outcome chain: n3 has ba8ff24db5d2169180ab72e8e3b90e866f9c4af2630d0c509fee2baa74fca2aa at 4503599627370529, which does not follow from 4503599627370528
plan {"seed":2491307259000051,"nodes":3,"spares":2,"groups":1,"clients":6,"pipelines":0,"storage":"Memory","safety":20000000000,"liveness":60000000000,"faults":{"drop":0,"duplicate":0,"delay":20,"replay":0,"partition":false,"one_way":false,"flap":false,"clog":false,"reset":false,"kill":false,"hunt":false,"power":false,"disk_error":false,"full":false,"flip":false,"lie":false,"slow":false,"wipe":false,"pause":false,"transfer":true,"low_space":false,"clock":false,"calendars":false,"alarm":false,"members":true,"leadership":true,"upgrade":true,"import":true,"cluster":false,"fsms":false,"poison":true,"sequels":false,"addresses":false},"atlas":{"nodes":[],"unbounded":false},"fault_interval":150000000,"leases":0,"traps":0,"settings":{"election_timeout":600,"heartbeat_interval":60,"pre_vote":true,"clock_drift":75,"quiesce_after":1,"max_append_bytes":1000,"max_append_entries":64,"max_inflight_appends":32,"max_inflight_bytes":1048576,"max_uncommitted_bytes":600,"cache_bytes":1048576,"max_pending_reads":1,"max_group_commands":3,"max_queued_commands":256,"max_inflight_groups":256,"max_log_reads":1,"max_log_read_bytes":1048576,"retained_entries":5,"applied_hint_entries":16,"checkpoint_entries":12,"anchor_commits":8,"notice_time":10,"images":false,"focused":true,"zones":false,"methods":false},"disk_latency":4000000,"network_latency":2000000,"errand_time":3000000000}
violates outcome chain
requests 4-5 7-10 12-15 18-19 21-26 28-35 43-44 46 49 51 53
at 346264168 {"Upgrade":{"node":1,"version":2,"fails":null}}
at 498055403 {"Members":{"node":1,"changes":[{"Remove":2}],"passage":"Auto"}}
at 709600170 {"Poison":{"node":1,"fsm":1,"weak":[1,2,3,4,5]}}
at 929546968 {"Poison":{"node":1,"fsm":1,"weak":[1,2,3,4,5]}}
at 1104025023 {"Upgrade":{"node":1,"version":1,"fails":null}}
at 1248545271 {"Export":{"node":1,"group":1}}
at 1455499315 {"Members":{"node":1,"changes":[{"Remove":1}],"passage":"Explicit"}}
at 1577297036 {"Members":{"node":1,"changes":[],"passage":"Implicit"}}
at 1834678664 {"Members":{"node":3,"changes":[{"Learner":2}],"passage":"Explicit"}}
at 2077130652 {"Members":{"node":3,"changes":[{"Voter":4},{"Voter":2}],"passage":"Implicit"}}
at 2204584638 {"Members":{"node":3,"changes":[],"passage":"Implicit"}}
at 2334881536 {"Members":{"node":3,"changes":[{"Witness":3},{"Learner":2}],"passage":"Implicit"}}
at 2586798640 {"Members":{"node":3,"changes":[{"Voter":1}],"passage":"Implicit"}}
at 2739503591 {"Members":{"node":3,"changes":[{"Voter":3}],"passage":"Auto"}}
at 2882870817 {"Members":{"node":3,"changes":[{"Learner":2},{"Voter":1}],"passage":"Auto"}}
at 2956523988 {"Transfer":{"node":3,"to":2}}
at 3336192021 {"Members":{"node":3,"changes":[{"Remove":2}],"passage":"Implicit"}}
at 3607892573 {"Members":{"node":3,"changes":[{"Witness":5},{"Voter":3}],"passage":"Auto"}}
at 3674139096 {"Transfer":{"node":3,"to":3}}
at 3830347320 {"Upgrade":{"node":3,"version":3,"fails":"Traps"}}
at 4051492902 {"Members":{"node":3,"changes":[{"Remove":1}],"passage":"Auto"}}
at 4133427221 {"Restore":{"node":3,"group":1,"image":1}}
