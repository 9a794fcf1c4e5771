//! Health findings for disks on which commands still succeed. A full disk fails a readiness check instead.

use coracle_client::{Condition, Finding};
use coracle_proto::NodeId;

use super::Report;

pub(super) fn findings(node: NodeId, report: &Report) -> impl Iterator<Item = Finding> {
    let uploads = (report.refuses_uploads && !report.is_short).then_some((
        "has too little free disk space for uploads of plugins and snapshots",
        "free disk space or enlarge the disk: uploads must leave twice `storage.low_water_bytes` free",
    ));
    let reserve = report.uses_reserve.then_some((
        "lets commands use its reserved disk space",
        "once space has been freed, run `coracle config unset storage.use_reserve --all-nodes`, and remove the \
         setting from any configuration file",
    ));
    uploads
        .into_iter()
        .chain(reserve)
        .map(move |(problem, remedy)| {
            Finding::new(Condition::Degraded, format!("{node} {problem}"), remedy)
                .with_lasting(true)
        })
}
