//! A program as it was written against `coracle-client` of 944e5cb. It never changes.

use std::collections::BTreeMap;
use std::error::Error;
use std::time::Duration;

use coracle_client::{
    AccessInfo, Client, ClientError, Code, CreateAccess, CreateFsm, Endpoint, EventFilter,
    EventKind, FsmInfo, FsmState, Happening, PluginInfo, Problem, QueryOptions, Role,
    SessionOptions, SetTenant, Upgraded, Version,
};
use futures_util::{StreamExt as _, stream};

/// Runs the plugin `counter` for a tenant, and answers what it has seen.
pub(crate) async fn run(
    node: Endpoint,
    token: &str,
    counter: Vec<u8>,
) -> Result<Vec<String>, Box<dyn Error>> {
    let client = Client::builder(vec![node]).timeout(Duration::from_secs(60));
    let admin = client.clone().token(token).build()?;
    let mut seen = Vec::new();

    let quotas = BTreeMap::from([("fsms".to_owned(), 1)]);
    admin.set_tenant("shop", &SetTenant { quotas }).await?;
    let PluginInfo {
        digest,
        name,
        version: _,
        bytes: _,
        signers: _,
    } = admin.put_plugin(counter.into(), |_| {}).await?;
    seen.push(name);
    let mut spec = CreateFsm {
        plugin: digest,
        config: Default::default(),
        limits: Default::default(),
    };
    spec.limits.insert("command_bytes".into(), 16);
    let FsmInfo {
        name,
        group: _,
        plugin: _,
        config: _,
        limits,
        state,
    } = admin.create_fsm("shop/sum", &spec).await?;
    seen.push(format!(
        "{name} {} with {}",
        describe(state),
        limits["command_bytes"]
    ));
    seen.extend(
        admin
            .create_fsm("shop/more", &spec)
            .await
            .err()
            .map(explain),
    );

    let access = CreateAccess {
        principal: "till".into(),
        role: Role::Write,
        fsm: None,
        tenant: Some("shop".into()),
        ttl_seconds: None,
        csr: None,
    };
    let made = admin.create_access(&access).await?;
    for AccessInfo {
        id,
        principal,
        role,
        fsm: _,
        tenant: _,
        expires: _,
    } in admin.access().await?.tokens
    {
        let may = match role {
            Role::Read => "reads",
            Role::Write | Role::Deploy | Role::Admin => "writes",
        };
        seen.extend((id == made.id).then(|| format!("{principal} {may}")));
    }
    let till = client.token(made.token.ok_or("no token")?);
    let options = SessionOptions {
        strict: true,
        window: 2,
        resume: None,
    };
    let session = till.clone().build()?.session("shop/sum", options).await?;
    let mut answers = session.apply(stream::iter(["1", "2", "3"]).map(Into::into));
    while let Some(answer) = answers.next().await {
        seen.push(String::from_utf8(answer?.reply.into())?);
    }

    let till = till.native(false).build()?;
    seen.extend(till.upgrade("shop/sum", digest).await.err().map(explain));
    let filter = EventFilter {
        kinds: [EventKind::Snapshot].into(),
        fsm: Some("shop/sum".into()),
    };
    let mut events = admin.events(&filter, None).await?;
    admin.export("shop/sum").await?;
    seen.push(about(&events.next().await?.ok_or("no event")?.what).into());
    let Upgraded { index, unsaved: _ } = admin.upgrade("shop/sum", digest).await?;
    let options = QueryOptions {
        min_index: Some(index),
        ..QueryOptions::default()
    };
    let total = till.query("shop/sum", "".into(), options).await?.reply;
    seen.push(String::from_utf8(total.into())?);

    let Version {
        node: _,
        version: _,
        contracts,
        epochs: _,
    } = admin.version().await?;
    seen.push(format!(
        "serves 0.1.0: {}",
        contracts.iter().any(|it| it == "0.1.0")
    ));
    let _: ([Code; 37], [EventKind; 7]) = (Code::ALL, EventKind::ALL);
    Ok(seen)
}

fn describe(state: FsmState) -> &'static str {
    use FsmState::*;
    match state {
        Running => "runs",
        Starting | AwaitingPlugin | Suspended | Waiting | Halted | Quarantined | Diverged
        | Retired | Elsewhere => "stands",
    }
}

fn about(what: &Happening) -> &'static str {
    use Happening::*;
    match what {
        SnapshotTaken { index: _ } => "a snapshot",
        LeaderChanged {
            term: _,
            leader: _,
            leads: _,
        } => "a leader",
        ConfigurationChanged { .. }
        | SnapshotSent { .. }
        | SnapshotReceived { .. }
        | SnapshotInstalled { .. }
        | FsmHosted
        | FsmStarted { .. }
        | FsmUpgraded { .. }
        | FsmRemoved
        | FsmHalted { .. }
        | FsmQuarantined { .. }
        | FsmQuarantineEnded
        | PeerUp { .. }
        | PeerDown { .. }
        | ConfigChanged { .. }
        | Draining { .. }
        | Administered(_)
        | Lagged { .. } => "something else",
    }
}

fn explain(error: ClientError) -> String {
    use Code::*;
    let problem = match error {
        ClientError::Problem(problem) => problem,
        ClientError::Request(_)
        | ClientError::Unreachable(_)
        | ClientError::NoAnswer(_)
        | ClientError::Unknown(_)
        | ClientError::Protocol(_)
        | ClientError::Forgotten => return error.to_string(),
    };
    let Problem {
        kind: _,
        title: _,
        status,
        detail: _,
        code,
        outcome: _,
        retryable: _,
        retry_after: _,
        hint: _,
        leader: _,
        index: _,
        details: _,
        reply: _,
        reply_base64: _,
    } = *problem;
    let why = match code {
        Quota | Throttled => "too much",
        Unauthorized | Forbidden => "not allowed",
        Refused | Trap | Fuel | Memory | Stack | BadResult | InitFailed | RestoreFailed
        | CheckpointFailed | InvalidPlugin | NotLeader | Unavailable | Busy | Uncommitted
        | Transferring | TooStale | Suspended | DiskFull | Timeout | OutcomeUnknown | KeyReused
        | Conflict | WouldLoseQuorum | TooLarge | NotFound | MethodNotAllowed | BadRequest
        | DigestMismatch | SlowRequest | Internal | Skipped | OutOfOrder | SessionEnded => {
            "something else"
        }
    };
    format!("{status} {why}")
}
