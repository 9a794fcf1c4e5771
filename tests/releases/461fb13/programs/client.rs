//! A program as it was written against `coracle-client` of 461fb13. It never changes.
//!
//! It leaves out what 944e5cb has made impossible, which docs/upgrading.md lists.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::time::Duration;

use coracle_client::{
    Applied, ClientBuilder, Code, Consistency, CreateFsm, CreateToken, Event, EventFilter,
    EventKind, FsmState, Happening, LeaderOrder, LimitOverrides, MemberRole, Outcome, Queried,
    QueryOptions, Removed, Snapshotted, Status,
};

/// Runs the plugin `kv` from its upload to its removal, and answers what it has seen.
pub(crate) async fn run(client: ClientBuilder, kv: Vec<u8>) -> Result<Vec<String>, Box<dyn Error>> {
    let client = client
        .timeout(Duration::from_secs(60))
        .retries(true)
        .build()?;
    let mut seen = Vec::new();

    let plugin = client.put_plugin(kv.into(), |_| {}).await?.digest;
    let spec = CreateFsm {
        plugin,
        config: BTreeMap::new(),
        limits: LimitOverrides::default(),
    };
    let fsm = client.create_fsm("old", &spec).await?;
    seen.push(format!(
        "{} runs: {}",
        fsm.name,
        fsm.state == FsmState::Running
    ));

    let small = LimitOverrides {
        command_bytes: Some(16),
        ..LimitOverrides::default()
    };
    seen.push(serde_json::to_string(&small)?);
    let spec = CreateFsm {
        // The one change that such a program needs, which compiles against 461fb13 too.
        limits: small.into(),
        ..spec
    };
    client.create_fsm("small", &spec).await?;
    let refused = client
        .apply("small", "put a much-too-long-value".into())
        .await;
    seen.push(format!(
        "{:?}",
        refused.err().and_then(|error| error.code())
    ));

    client
        .apply_with_key("old", "put a 1".into(), "once")
        .await?;
    let Applied {
        index,
        reply: _,
        replayed,
    } = client
        .apply_with_key("old", "put a 1".into(), "once")
        .await?;
    seen.push(format!("replayed: {replayed}"));
    for consistency in [
        Consistency::Linearizable,
        Consistency::Leader,
        Consistency::Lease,
        Consistency::Stale,
    ] {
        let options = QueryOptions {
            consistency,
            min_index: Some(index),
            max_staleness: None,
        };
        let Queried {
            index: _,
            node: _,
            term: _,
            staleness: _,
            reply,
        } = client.query("old", "get a".into(), options).await?;
        let how = match consistency {
            Consistency::Linearizable | Consistency::Leader | Consistency::Lease => "fresh",
            Consistency::Stale => "stale",
        };
        seen.push(format!("{how} {}", String::from_utf8_lossy(&reply)));
    }
    if let Err(error) = client.apply("old", "nonsense".into()).await {
        let ran = match error.outcome() {
            Outcome::Applied => true,
            Outcome::NotApplied | Outcome::Unknown => false,
        };
        seen.push(format!(
            "refused: {}",
            ran && error.code() == Some(Code::Refused)
        ));
    }

    let filter = EventFilter {
        kinds: BTreeSet::from([EventKind::Snapshot]),
        fsm: Some("old".into()),
    };
    let mut events = client.events(&filter, None).await?;
    let Snapshotted { index } = client.snapshot("old").await?;
    let Event {
        id: _,
        time_ms: _,
        node: _,
        group: _,
        fsm: _,
        what,
    } = events.next().await?.ok_or("no event")?;
    seen.push(format!(
        "told: {}",
        what == Happening::SnapshotTaken { index }
    ));

    let token = CreateToken {
        role: MemberRole::Learner,
        ttl_seconds: 60,
        uses: 1,
    };
    seen.push(match client.create_token(&token).await?.role {
        MemberRole::Voter | MemberRole::Witness => "votes".into(),
        MemberRole::Learner => "learns".into(),
    });
    let order = LeaderOrder {
        fsm: None,
        to: None,
    };
    let verified = client.verify_leader(&order).await?.leader;
    let Status {
        node: _,
        leader,
        term: _,
        fsms: _,
        fsyncs: _,
        recovered: _,
    } = client.status().await?;
    seen.push(format!("leads: {}", leader == verified));
    let Removed { name } = client.remove_fsm("old").await?;
    seen.push(format!("removed {name}"));
    Ok(seen)
}
