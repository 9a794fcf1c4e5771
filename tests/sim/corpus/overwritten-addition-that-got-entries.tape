# seed 1001786270772180006: liveness: 0 clients still wait; n4 still has g11; g0 has committed 24, applied n1: Some(24) n2: Some(24) n3: Some(24) n4: Some(24) n5: None n6: None n7: None; g11 has committed 4503599627370776, applied n1: None n2: None n3: Some(4503599627370776) n4: None n5: None n6: None n7: None; g19 has committed 4503599627370817, applied n1: Some(4503599627370817) n2: Some(4503599627370817) n3: Some(4503599627370817) n4: None n5: None n6: None n7: None
plan {"seed":1786270772180006,"nodes":3,"spares":4,"groups":1,"clients":1,"pipelines":0,"storage":"Memory","safety":20000000000,"liveness":60000000000,"faults":{"drop":150,"duplicate":0,"delay":100,"replay":100,"partition":false,"one_way":false,"flap":false,"clog":false,"reset":false,"kill":false,"hunt":false,"power":true,"disk_error":false,"full":false,"flip":false,"lie":false,"slow":false,"wipe":false,"pause":true,"transfer":false,"low_space":false,"clock":false,"calendars":false,"alarm":true,"members":false,"leadership":true,"upgrade":false,"import":false,"cluster":true,"fsms":true,"poison":false,"sequels":true,"addresses":false,"replicas":false},"atlas":{"nodes":[],"unbounded":false},"fault_interval":300000000,"leases":0,"traps":0,"settings":{"election_timeout":300,"heartbeat_interval":30,"pre_vote":true,"clock_drift":37,"quiesce_after":0,"max_append_bytes":64,"max_append_entries":4,"max_inflight_appends":1,"max_inflight_bytes":256,"max_uncommitted_bytes":1048576,"cache_bytes":1048576,"max_pending_reads":1,"max_group_commands":3,"max_queued_commands":256,"max_inflight_groups":256,"max_log_reads":1,"max_log_read_bytes":1,"retained_entries":5,"applied_hint_entries":1,"checkpoint_entries":60,"anchor_commits":1,"notice_time":0,"images":true,"focused":false,"zones":false,"methods":true,"rows":false},"disk_latency":15000000,"network_latency":25000000,"errand_time":50000000,"placing":{"zones":false,"sizes":false,"hasty":false}}
violates liveness
requests
at 936936152 {"Join":{"role":"Witness","time":5132760180}}
at 1109099658 {"Drain":{"node":1,"time":3242802924}}
at 1369555568 {"Role":{"node":7,"role":"Voter"}}
at 1481160295 {"Alarm":{"node":6,"peer":3}}
at 2073944328 {"Access":{"number":7251304953526032735}}
at 2766722425 {"Access":{"number":16636614650448243962}}
at 3800359792 {"Create":{"fsm":3}}
at 4561480546 {"Role":{"node":3,"role":"Voter"}}
at 4827348322 {"Transfer":{"node":3,"to":6}}
at 6269456447 {"Stop":{"node":3,"power":true,"time":1725031378}}
at 6398110637 {"Place":{"fsm":2,"on":[3,4]}}
at 8276320066 {"Transfer":{"node":1,"to":6}}
