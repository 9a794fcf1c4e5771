# seed 1000004710000002987: liveness: 0 clients still wait; n5 still has g11; g0 has committed 65, applied n1: Some(65) n2: Some(65) n3: Some(65) n4: Some(65) n5: Some(65); g11 has committed 4503599627370906, applied n1: Some(4503599627370906) n2: None n3: Some(4503599627370906) n4: None n5: None
plan {"seed":4710000002987,"nodes":3,"spares":2,"groups":1,"clients":10,"pipelines":0,"storage":"Memory","safety":20000000000,"liveness":60000000000,"faults":{"drop":0,"duplicate":0,"delay":100,"replay":0,"partition":false,"one_way":true,"flap":false,"clog":false,"reset":false,"kill":true,"hunt":false,"power":true,"disk_error":false,"full":false,"flip":false,"lie":false,"slow":false,"wipe":false,"pause":true,"transfer":false,"low_space":false,"clock":false,"calendars":false,"alarm":true,"members":true,"leadership":true,"upgrade":true,"import":true,"cluster":false,"fsms":true,"poison":true,"sequels":false,"addresses":false},"atlas":{"nodes":[],"unbounded":false},"fault_interval":150000000,"leases":0,"traps":0,"settings":{"election_timeout":300,"heartbeat_interval":30,"pre_vote":true,"clock_drift":37,"quiesce_after":0,"max_append_bytes":1000,"max_append_entries":1,"max_inflight_appends":3,"max_inflight_bytes":256,"max_uncommitted_bytes":1048576,"cache_bytes":500,"max_pending_reads":64,"max_group_commands":1,"max_queued_commands":256,"max_inflight_groups":256,"max_log_reads":16,"max_log_read_bytes":1048576,"retained_entries":0,"applied_hint_entries":16,"checkpoint_entries":25,"anchor_commits":8,"notice_time":0,"images":true,"focused":true,"zones":false,"methods":true},"disk_latency":4000000,"network_latency":25000000,"errand_time":3000000000}
violates liveness
requests 78-79 86-88 91 157-158 162 170
at 362855655 {"Pause":{"node":3,"time":1211411746}}
at 655798658 {"Export":{"node":2,"group":1}}
at 887630942 {"Export":{"node":1,"group":1}}
at 1159480104 {"Alarm":{"node":2,"peer":5}}
at 1217923800 {"Pause":{"node":1,"time":127094070}}
at 1291212912 {"Members":{"node":1,"changes":[{"Witness":3}],"passage":"Auto"}}
at 3651507359 {"Upgrade":{"node":4,"version":3,"fails":null}}
at 4375532820 {"Pause":{"node":2,"time":4791709221}}
at 6634307103 {"Transfer":{"node":1,"to":null}}
at 6874897394 {"Stop":{"node":1,"power":false,"time":1599763875}}
at 8066356909 {"Pause":{"node":3,"time":4455826938}}
at 8273647325 {"Alarm":{"node":4,"peer":2}}
at 8550368502 {"Members":{"node":4,"changes":[{"Remove":4}],"passage":"Implicit"}}
at 9233742813 {"Poison":{"node":5,"fsm":1,"weak":[5]}}
at 9728748162 {"Upgrade":{"node":1,"version":1,"fails":null}}
at 11843104821 {"Members":{"node":1,"changes":[{"Witness":1},{"Voter":2}],"passage":"Explicit"}}
at 11916249198 {"Place":{"fsm":1,"on":[]}}
at 12179050546 {"Members":{"node":1,"changes":[{"Witness":1},{"Learner":4}],"passage":"Auto"}}
at 12440597011 {"Pause":{"node":1,"time":1744178751}}
at 12708999655 {"ForgetLeader":{"node":1}}
at 13115007121 {"Poison":{"node":1,"fsm":1,"weak":[1,2,3,4,5]}}
at 13233981032 {"ForgetLeader":{"node":5}}
at 13492881783 {"Cut":{"side":[2,4],"outwards":false,"inwards":true,"time":1656948083}}
at 13672159575 {"Cut":{"side":[1,5],"outwards":true,"inwards":false,"time":1221899120}}
at 13881692820 {"Members":{"node":1,"changes":[{"Voter":5},{"Learner":2}],"passage":"Implicit"}}
at 14000140114 {"Poison":{"node":1,"fsm":1,"weak":[1,2,3,4,5]}}
at 14498490873 {"Members":{"node":1,"changes":[{"Voter":3},{"Remove":4}],"passage":"Implicit"}}
at 15743965485 {"Access":{"number":10651849620514801763}}
at 15986774420 {"Poison":{"node":2,"fsm":1,"weak":[1,2,3,4,5]}}
at 16108900752 {"Export":{"node":2,"group":1}}
at 16296064855 {"Members":{"node":2,"changes":[],"passage":"Auto"}}
at 16432500597 {"Place":{"fsm":3,"on":[1,3]}}
at 16946587840 {"Poison":{"node":4,"fsm":1,"weak":[1,2,3,4,5]}}
at 18636603647 {"Members":{"node":5,"changes":[{"Learner":4}],"passage":"Explicit"}}
at 18707711849 {"Upgrade":{"node":3,"version":1,"fails":null}}
at 18931186806 {"Stop":{"node":2,"power":false,"time":1282471675}}
