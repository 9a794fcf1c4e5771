//! Each operation that a node describes has a row, or a reason why it needs none.

use std::collections::BTreeSet;

use coracle_it::{Cluster, TOKEN};
use serde_json::{Value, json};

use crate::leader::Leader;
use crate::rows;

/// The operations without a row, by their reason. Each is named in full, so that no new one slips in.
const WITHOUT_A_ROW: &[(&str, &[&str])] = &[
    (
        "it shows the asked node, or what that node sees of the others",
        &[
            "GET /livez",
            "GET /readyz",
            "GET /metrics",
            "GET /v1/availability",
            "GET /v1/events",
            "GET /v1/health",
            "GET /v1/leader",
            "GET /v1/nodes",
            "GET /v1/releases",
            "GET /v1/slow",
            "GET /v1/stats",
            "GET /v1/status",
            "GET /v1/version",
        ],
    ),
    (
        "it concerns the settings or the console of the asked node",
        &[
            "GET /v1/config",
            "PATCH /v1/config",
            "POST /v1/console/links",
            "POST /v1/console/session",
            "DELETE /v1/console/session",
            "POST /v1/node/drain",
            "POST /v1/node/undrain",
        ],
    ),
    (
        "it concerns the nodes of the cluster, their clocks or their features",
        &[
            "GET /v1/members",
            "GET /v1/members/{node}",
            "DELETE /v1/members/{node}",
            "POST /v1/members/{node}/{operation}",
            "POST /v1/leader/spread",
            "GET /v1/tickets",
            "POST /v1/tickets",
            "DELETE /v1/tickets/{id}",
            "POST /v1/time/accept",
            "POST /v1/time/rewind",
            "POST /v1/features/{feature}",
            "GET /v1/cluster-version",
            "POST /v1/cluster-version/adopt",
            "POST /v1/cluster-version/delay",
        ],
    ),
    (
        "it concerns tokens, tenants or certificates",
        &[
            "GET /v1/access",
            "POST /v1/access",
            "POST /v1/access/enable",
            "DELETE /v1/access/{id}",
            "GET /v1/audit",
            "GET /v1/whoami",
            "GET /v1/authority",
            "POST /v1/authority/finish",
            "POST /v1/authority/replace",
            "GET /v1/tenants",
            "GET /v1/tenants/{tenant}",
            "PUT /v1/tenants/{tenant}",
            "DELETE /v1/tenants/{tenant}",
            "PUT /v1/tenants/{tenant}/signers",
            "POST /v1/tenants/{tenant}/restore",
            "GET /v1/tenants/{tenant}/hook-hosts",
            "PUT /v1/tenants/{tenant}/hook-hosts",
        ],
    ),
    (
        "it concerns the file of a plugin, whether an fsm runs it or not",
        &[
            "GET /v1/plugin-uses",
            "GET /v1/plugins",
            "GET /v1/plugins/{sha256}",
            "PUT /v1/plugins/{sha256}",
            "GET /v1/plugins/{sha256}/file",
            "PUT /v1/plugins/{sha256}/parts/{offset}",
            "POST /v1/plugins/{sha256}/signatures",
            "PUT /v1/plugins/{sha256}/signers/{signer}",
            "GET /v1/plugins/{sha256}/staging",
        ],
    ),
    (
        "it concerns the rules for numbers of replicas, or the nodes' shares of all fsms",
        &[
            "GET /v1/placement",
            "PUT /v1/placement",
            "PUT /v1/tenants/{tenant}/placement",
        ],
    ),
    (
        "it concerns the schedule of backups",
        &[
            "GET /v1/backups",
            "POST /v1/backups/run",
            "PUT /v1/backups/schedule",
            "DELETE /v1/backups/schedule",
        ],
    ),
    (
        "it concerns the directory's record of an operation, which the row of a restore also writes and reads",
        &[
            "GET /v1/operations",
            "POST /v1/operations",
            "GET /v1/operations/{number}",
            "DELETE /v1/operations/{number}",
        ],
    ),
    (
        "it is the former name of another",
        &[
            "POST /v1/images/{digest}",
            "PUT /v1/images/{digest}/{offset}",
            "GET /v1/tokens",
            "POST /v1/tokens",
            "DELETE /v1/tokens/{id}",
        ],
    ),
];

fn complaints(description: &Value) -> Vec<String> {
    let mut described = BTreeSet::new();
    for (path, methods) in description["paths"].as_object().unwrap() {
        let methods = methods.as_object().unwrap().keys();
        described.extend(methods.map(|method| format!("{} {path}", method.to_uppercase())));
    }
    let mut known: BTreeSet<_> = rows::all()
        .iter()
        .map(|row| row.operation.to_owned())
        .collect();
    let mut complaints = Vec::new();
    for (reason, operations) in WITHOUT_A_ROW {
        for operation in *operations {
            if !known.insert((*operation).to_owned()) || operation.contains("{fsm}") {
                complaints.push(format!("{operation} cannot be left out because {reason}"));
            }
        }
    }
    let new = described.difference(&known);
    complaints.extend(new.map(|operation| format!("{operation} has no row in tests/matrix")));
    complaints.extend(
        known
            .difference(&described)
            .map(|operation| format!("{operation} is gone")),
    );
    complaints
}

#[test]
fn each_operation_has_a_row_or_a_reason() {
    let cluster = Cluster::start(1);
    let node = Leader {
        address: cluster.addresses(1).1,
        token: TOKEN.to_owned(),
    };
    let mut description = node.get("/openapi.json");
    assert_eq!(complaints(&description), [""; 0]);

    description["paths"]["/v1/fsms/{fsm}/log"]["delete"] = json!({});
    let new = "DELETE /v1/fsms/{fsm}/log has no row in tests/matrix";
    assert_eq!(complaints(&description), [new]);
}
