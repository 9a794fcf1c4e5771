# seed 2001786270772480296: liveness: 0 clients still wait; g7 has voters=(n2.0 n3.0 n4.44), wanted is Wanted { voters: {NodeId(3), NodeId(4)}, learners: {}, witnesses: {} }; g0 has committed 32, applied n1: Some(32) n2: Some(32) n3: Some(32) n4: Some(32) n5: None n6: None; g7 has committed 85, applied n1: None n2: Some(85) n3: Some(85) n4: Some(85) n5: None n6: None; g15 has committed 4503599627370509, applied n1: Some(4503599627370509) n2: Some(4503599627370509) n3: Some(4503599627370509) n4: Some(4503599627370509) n5: None n6: None
plan {"seed":1786270772480296,"nodes":3,"spares":3,"groups":2,"clients":3,"pipelines":1,"storage":"Memory","safety":10000000000,"liveness":120000000000,"faults":{"drop":0,"duplicate":0,"delay":0,"replay":0,"partition":false,"one_way":false,"flap":false,"clog":false,"reset":false,"kill":true,"hunt":false,"power":false,"disk_error":false,"full":false,"flip":false,"lie":false,"slow":false,"wipe":false,"pause":false,"transfer":false,"low_space":false,"clock":false,"calendars":true,"alarm":false,"members":false,"leadership":true,"upgrade":false,"import":false,"cluster":false,"fsms":false,"poison":false,"sequels":false,"addresses":false,"replicas":true},"atlas":{"nodes":[],"unbounded":false},"fault_interval":300000000,"leases":0,"traps":0,"settings":{"election_timeout":300,"heartbeat_interval":30,"pre_vote":false,"clock_drift":37,"quiesce_after":0,"max_append_bytes":64,"max_append_entries":1,"max_inflight_appends":32,"max_inflight_bytes":256,"max_uncommitted_bytes":1048576,"cache_bytes":1048576,"max_pending_reads":64,"max_group_commands":3,"max_queued_commands":1,"max_inflight_groups":4,"max_log_reads":16,"max_log_read_bytes":1,"retained_entries":40,"applied_hint_entries":16,"checkpoint_entries":60,"anchor_commits":8,"notice_time":10,"images":true,"focused":false,"zones":true,"methods":false,"rows":false},"disk_latency":4000000,"network_latency":8000000,"errand_time":300000000,"placing":{"zones":true,"sizes":true,"hasty":false}}
violates liveness
requests 1-2 4 9-11 13-14 17-25
at 184049359 {"Replicas":{"fsm":3,"count":3}}
at 690811311 {"Join":{"role":"Learner","time":35978680740}}
at 1173348579 {"Stop":{"node":2,"power":false,"time":1717693251}}
at 1537671928 {"Transfer":{"node":4,"to":1}}
at 1842661162 {"Stop":{"node":1,"power":false,"time":1531298294}}
at 2554152646 {"ReplaceAfter":{"seconds":0}}
at 3058451300 {"Replicas":{"fsm":1,"count":5}}
at 3582194076 {"Drain":{"node":1,"time":521282160}}
at 4751001375 {"StopAll":{"power":false,"time":1152352647}}
at 4868551059 {"Replicas":{"fsm":3,"count":1}}
at 6974932778 {"Stop":{"node":2,"power":false,"time":4322044506}}
