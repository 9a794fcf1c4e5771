# A witness stood on a node that was to have a full replica. It had to go first, and a move took no vote before its
# successor had one, so the move never ended.
plan {"seed":1,"nodes":3,"spares":1,"groups":1,"clients":1,"storage":"Memory","safety":5000000000,"liveness":30000000000,"faults":{"members":true,"replicas":true},"fault_interval":300000000,"leases":0,"traps":0,"settings":{},"disk_latency":1000000,"network_latency":2000000,"errand_time":50000000}
violates liveness
at 1500000000 {"Replicas":{"fsm":1,"count":3}}
at 4500000000 {"Members":{"node":1,"changes":[{"Witness":1}],"passage":"Auto"}}
at 4500000000 {"Members":{"node":1,"changes":[{"Witness":2}],"passage":"Auto"}}
at 4500000000 {"Members":{"node":1,"changes":[{"Witness":3}],"passage":"Auto"}}
at 4500000000 {"Members":{"node":1,"changes":[{"Witness":4}],"passage":"Auto"}}
at 4500000000 {"Members":{"node":2,"changes":[{"Witness":1}],"passage":"Auto"}}
at 4500000000 {"Members":{"node":2,"changes":[{"Witness":2}],"passage":"Auto"}}
at 4500000000 {"Members":{"node":2,"changes":[{"Witness":3}],"passage":"Auto"}}
at 4500000000 {"Members":{"node":2,"changes":[{"Witness":4}],"passage":"Auto"}}
at 4500000000 {"Members":{"node":3,"changes":[{"Witness":1}],"passage":"Auto"}}
at 4500000000 {"Members":{"node":3,"changes":[{"Witness":2}],"passage":"Auto"}}
at 4500000000 {"Members":{"node":3,"changes":[{"Witness":3}],"passage":"Auto"}}
at 4500000000 {"Members":{"node":3,"changes":[{"Witness":4}],"passage":"Auto"}}
at 4500000000 {"Members":{"node":4,"changes":[{"Witness":1}],"passage":"Auto"}}
at 4500000000 {"Members":{"node":4,"changes":[{"Witness":2}],"passage":"Auto"}}
at 4500000000 {"Members":{"node":4,"changes":[{"Witness":3}],"passage":"Auto"}}
at 4500000000 {"Members":{"node":4,"changes":[{"Witness":4}],"passage":"Auto"}}
at 4500000000 {"Replicas":{"fsm":1,"count":5}}
reaches commit of a configuration with a witness
