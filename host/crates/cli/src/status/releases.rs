//! The lines of `coracle status` about versions, features and disabled access tokens.

use coracle_client::{Client, Code, NodeRelease, Releases};
use coracle_contract::printable;

/// Fetches a node's release information. Returns `None` if the request fails.
pub(super) async fn fetch(client: &Client) -> Option<Releases> {
    match client.releases().await {
        Err(error) if error.code() == Some(Code::NotFound) => {
            let contacted = client.version().await.ok()?;
            let mut releases = Releases::default();
            releases.nodes = vec![NodeRelease::new(contacted.node, Some(contacted.version))];
            Some(releases)
        }
        releases => releases.ok(),
    }
}

pub(super) fn version(releases: &Releases, node: u64) -> Option<&str> {
    let found = releases.nodes.iter().find(|release| release.node == node);
    found?.version.as_deref()
}

/// Returns the lines that follow the node table. `shown` lists the nodes that are already in the table.
pub(super) fn lines(releases: &Releases, shown: &[u64]) -> Vec<String> {
    let others = releases
        .nodes
        .iter()
        .filter(|release| !shown.contains(&release.node));
    let others = others.filter_map(|release| {
        let version = printable(release.version.as_ref()?);
        Some(format!("n{} runs version {version}", release.node))
    });
    let features = releases.features.iter().filter_map(|feature| {
        let name = printable(&feature.name);
        // Skip nodes that are down, because their supported features are unknown.
        let lacking = feature
            .lacking
            .iter()
            .filter(|id| version(releases, **id).is_some());
        let lacking: Vec<String> = lacking.map(|id| format!("n{id}")).collect();
        match (feature.in_use, lacking.is_empty()) {
            (true, _) => Some(format!(
                "feature {name} is in use: no node can be downgraded to a release without it"
            )),
            (false, false) => Some(format!(
                "feature {name} is not in use; it still needs support from {}",
                lacking.join(", ")
            )),
            (false, true) => None,
        }
    });
    let warning = releases.tokenless.then(|| {
        "warning: access tokens are off, so every program on a node's machine has full access; \
         `coracle token enable` turns them on permanently"
            .to_owned()
    });
    others.chain(features).chain(warning).collect()
}

#[cfg(test)]
mod tests {
    use coracle_client::FeatureInfo;

    use super::*;

    #[test]
    fn nodes_that_were_not_asked_and_features_that_matter_get_a_line() {
        let mut releases = Releases::default();
        let versions = [(1, Some("0.2.0 (abc)")), (2, Some("0.1.0")), (3, None)];
        releases.nodes = versions
            .map(|(node, version)| NodeRelease::new(node, version.map(Into::into)))
            .into();
        releases.features = vec![
            FeatureInfo::new("backups".into(), true, vec![]),
            FeatureInfo::new("events".into(), false, vec![]),
            FeatureInfo::new("timers".into(), false, vec![2, 3]),
        ];
        assert_eq!(
            lines(&releases, &[1]),
            [
                "n2 runs version 0.1.0",
                "feature backups is in use: no node can be downgraded to a release without it",
                "feature timers is not in use; it still needs support from n2",
            ]
        );
    }
}
