# seed 5801230004000085: recovery: n2 finds one entry less than was durable
plan {"seed":5801230004000085,"nodes":3,"spares":0,"groups":1,"clients":10,"pipelines":0,"storage":"Redb","safety":5000000000,"liveness":60000000000,"faults":{"drop":0,"duplicate":0,"delay":0,"replay":0,"partition":false,"one_way":false,"flap":false,"clog":false,"reset":false,"kill":true,"hunt":false,"power":true,"disk_error":true,"full":true,"flip":false,"lie":true,"slow":false,"wipe":false,"pause":false,"transfer":false,"low_space":false,"clock":false,"calendars":false,"alarm":false,"members":false,"leadership":false,"upgrade":false,"import":false,"cluster":false,"fsms":false,"poison":false,"sequels":false,"addresses":false},"atlas":{"nodes":[1,2,3],"unbounded":true},"fault_interval":120000000,"leases":900,"traps":0,"settings":{"election_timeout":150,"heartbeat_interval":15,"pre_vote":true,"clock_drift":18,"quiesce_after":1,"max_append_bytes":1000,"max_append_entries":4,"max_inflight_appends":32,"max_inflight_bytes":1048576,"max_uncommitted_bytes":600,"cache_bytes":1048576,"max_pending_reads":64,"max_group_commands":3,"max_queued_commands":256,"max_inflight_groups":4,"max_log_reads":16,"max_log_read_bytes":1048576,"retained_entries":40,"applied_hint_entries":1,"checkpoint_entries":10000,"anchor_commits":1,"notice_time":10,"images":false,"focused":false,"zones":false,"methods":false},"disk_latency":1000000,"network_latency":2000000,"errand_time":50000000}
violates recovery
at 204561412 {"Full":{"node":2,"slack":64273,"time":255335024}}
at 258876661 {"Stop":{"node":2,"power":false,"time":172276558}}
at 322381492 {"Full":{"node":3,"slack":0,"time":872385472}}
at 546362605 {"Full":{"node":1,"slack":20234,"time":1461365676}}
at 620035518 {"Full":{"node":1,"slack":0,"time":1525043322}}
at 743237007 {"Stop":{"node":3,"power":false,"time":169709975}}
at 822169327 {"DiskError":{"node":2,"operations":7,"kind":"MisdirectedWrite"}}
at 985590466 {"PowerSoon":{"node":3,"operations":27}}
at 1119021337 {"Full":{"node":3,"slack":32328,"time":992747106}}
at 1170790377 {"Full":{"node":2,"slack":0,"time":1058331762}}
at 1239503656 {"Stop":{"node":2,"power":false,"time":490801862}}
at 1416619925 {"Full":{"node":2,"slack":5681,"time":761711130}}
at 1565352853 {"Stop":{"node":3,"power":false,"time":802870553}}
at 1750080340 {"Stop":{"node":3,"power":true,"time":341287568}}
at 1959112223 {"Lie":{"node":2,"file":"Snapshot","time":117097090}}
at 2075004024 {"StopAll":{"power":false,"time":178360898}}
at 2302935924 {"Full":{"node":3,"slack":0,"time":595847388}}
at 2376352909 {"DiskError":{"node":2,"operations":11,"kind":"Sync"}}
at 2496844324 {"Lie":{"node":3,"file":"Snapshot","time":491964646}}
at 2654118938 {"Full":{"node":3,"slack":58721,"time":953795594}}
at 2883320575 {"Full":{"node":3,"slack":0,"time":1646514814}}
at 3057449069 {"Full":{"node":2,"slack":0,"time":966205978}}
at 3154546053 {"DiskError":{"node":1,"operations":7,"kind":"Write"}}
at 3250861973 {"Full":{"node":1,"slack":54098,"time":282561118}}
at 3457651177 {"Full":{"node":1,"slack":0,"time":1634394230}}
at 3688116249 {"DiskError":{"node":1,"operations":3,"kind":"MisdirectedWrite"}}
at 3722333514 {"Lie":{"node":1,"file":"Log","time":776633632}}
at 3919199485 {"Lie":{"node":2,"file":"Anchor","time":375529134}}
at 4060230495 {"DiskError":{"node":1,"operations":11,"kind":"Sync"}}
at 4277841592 {"DiskError":{"node":2,"operations":15,"kind":"MisdirectedWrite"}}
