//! Tables, links and placed replicas work between nodes of the last release and today's.

use std::fs;

use coracle_it::binary;
use coracle_it::release::V0_3_0;
use coracle_releases::cli::{ok, wait_for};
use coracle_releases::kept;
use serde_json::json;

use super::{RETAINED_ENTRIES, lead, old_cluster, previous, start};

/// A depot assigns its parcels to this many towns in turn.
const TOWNS: u64 = 400;

#[test]
fn rows_and_messages_survive_an_upgrade_and_a_downgrade() {
    let (old, new) = (previous(), binary());
    let mut cluster = old_cluster();
    let depot = kept(V0_3_0).join("plugins/depot-3.wasm");
    fs::copy(depot, cluster.folder().join("depot.wasm")).unwrap();
    ok(&cluster, "health --wait 1m");
    ok(&cluster, "fsm create depot depot.wasm --replicas 3");
    ok(&cluster, "fsm create far depot.wasm");
    ok(&cluster, "fsm link depot far");

    let mut shipped = Vec::new();
    for (id, program) in [(1, &new), (2, &new), (3, &new), (1, &old), (2, &old)] {
        // The node misses more entries than the log retains, so it receives the rows in a snapshot.
        cluster.kill(id);
        let commands = 2 * RETAINED_ENTRIES;
        for _ in 0..commands {
            ok(
                &cluster,
                &format!("call depot add count={}", TOWNS / commands),
            );
        }
        ok(&cluster, "snapshot take depot");
        start(&mut cluster, id, program);

        // The two ends of the link are led by different nodes, which run different releases in most steps.
        lead(&cluster, id);
        let receiver = id % 3 + 1;
        let transfer = format!("leader transfer n{receiver} --fsm far -o json");
        wait_for(&cluster, &transfer, &format!("\"leader\":{receiver}"));
        let parcel = shipped.len() as u64 * TOWNS;
        ok(&cluster, &format!("call depot ship link=far id={parcel}"));
        shipped.push(parcel);

        let expected = json!(shipped).to_string();
        wait_for(&cluster, "call depot confirmed", &expected);
        assert_eq!(ok(&cluster, "call far received"), expected);
        let endpoint = cluster.http(id);
        let lookup = format!("call depot bound_for town=town-0 --endpoint {endpoint}");
        assert_eq!(ok(&cluster, &lookup), expected);
        for fsm in ["depot", "far"] {
            cluster.converged_chain(fsm);
        }
    }
}
