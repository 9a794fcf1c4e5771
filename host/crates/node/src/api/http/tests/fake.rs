//! A service in memory. What a command does is its first word.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use coracle_client::{
    Check, Checked, Code, ConfigChange, ConfigChanged, CreateFsm, DigestHex, EventFilter, FsmInfo,
    FsmState, Leaders, Leadership, LimitsSet, PluginInfo, QueryOptions, Removed, SnapshotInfo,
    Snapshotted, Status, StatusReport, Upgraded,
};
use coracle_contract::Digest;
use coracle_driver::directory::{AccessToken, Role, Scope};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::links::FakeLinks;
use crate::access;
use crate::api::admission::unauthorized;
use crate::api::{
    AccessService, ApiError, Applied, AuthorityService, Caller, Future, LeaderAction, LinkService,
    MemberService, Message, OpenSnapshot, Queried, Service, SnapshotService, TenantService,
    TimeService,
};
use crate::events::{Events, Subscriber};
use crate::metrics::Metrics;

#[derive(Debug)]
pub(super) struct Fake {
    pub(super) events: Events,
    pub(super) links: Arc<FakeLinks>,
    applies: AtomicU64,
    lose_answers: AtomicU64,
    unavailable: AtomicU64,
    leaderless: AtomicBool,
    revoked: AtomicBool,
    hanging: Notify,
    keys: Mutex<BTreeMap<String, (Bytes, Applied)>>,
    fsms: Mutex<BTreeMap<String, FsmInfo>>,
    plugins: Mutex<Vec<PluginInfo>>,
}

impl Default for Fake {
    fn default() -> Self {
        Self {
            events: Events::new(1, Arc::new(Metrics::new())),
            links: Arc::default(),
            applies: AtomicU64::default(),
            lose_answers: AtomicU64::default(),
            unavailable: AtomicU64::default(),
            leaderless: AtomicBool::default(),
            revoked: AtomicBool::default(),
            hanging: Notify::default(),
            keys: Mutex::default(),
            fsms: Mutex::default(),
            plugins: Mutex::default(),
        }
    }
}

fn leadership(fsm: Option<String>) -> Leadership {
    Leadership {
        fsm,
        group: 3,
        leader: Some(1),
        term: 7,
        index: None,
    }
}

fn ready<T: Send + 'static>(answer: Result<T, ApiError>) -> Future<T> {
    Box::pin(std::future::ready(answer))
}

impl Fake {
    pub(super) fn applies(&self) -> u64 {
        self.applies.load(Ordering::SeqCst)
    }

    /// The next apply happens, and its answer is lost.
    pub(super) fn lose_next_answer(&self) {
        self.lose_answers.store(1, Ordering::SeqCst);
    }

    /// From now on, what needs a leader waits for one.
    pub(super) fn lose_leader(&self) {
        self.leaderless.store(true, Ordering::SeqCst);
    }

    /// From now on, no token is good.
    pub(super) fn revoke_all(&self) {
        self.revoked.store(true, Ordering::SeqCst);
    }

    /// The next applies do not happen, and say so.
    pub(super) fn refuse_as_unavailable(&self, times: u64) {
        self.unavailable.store(times, Ordering::SeqCst);
    }

    /// Until a request hangs.
    pub(super) async fn hanging(&self) {
        self.hanging.notified().await;
    }

    fn take_one(counter: &AtomicU64) -> bool {
        counter
            .fetch_update(Ordering::SeqCst, Ordering::SeqCst, |n| n.checked_sub(1))
            .is_ok()
    }

    async fn run(&self, fsm: &str, body: Bytes, key: Option<String>) -> Result<Applied, ApiError> {
        if fsm == "none" {
            return Err(ApiError::new(Code::NotFound, "there is no fsm none"));
        }
        if body.starts_with(b"hang") {
            self.hanging.notify_one();
            std::future::pending::<()>().await;
        }
        if body.starts_with(b"trap") {
            let error = ApiError::new(Code::Trap, "it trapped").with_details(vec!["at a".into()]);
            return Err(error.with_hint("give it more"));
        }
        if Self::take_one(&self.unavailable) {
            return Err(ApiError::new(Code::Unavailable, "no leader"));
        }
        let applied = self.once(body.clone(), key)?;
        if Self::take_one(&self.lose_answers) {
            return Err(ApiError::new(Code::OutcomeUnknown, "the leader is gone"));
        }
        match body.strip_prefix(b"refuse ") {
            Some(reply) => Err(ApiError::refused(reply.to_vec()).with_index(applied.index)),
            None => Ok(applied),
        }
    }

    fn once(&self, body: Bytes, key: Option<String>) -> Result<Applied, ApiError> {
        let mut keys = self.keys.lock().expect("lock");
        if let Some((before, applied)) = key.as_ref().and_then(|key| keys.get(key)) {
            if *before != body {
                return Err(ApiError::new(Code::KeyReused, "other body"));
            }
            return Ok(Applied {
                replayed: true,
                ..applied.clone()
            });
        }
        let index = self.applies.fetch_add(1, Ordering::SeqCst) + 1;
        let reply = [b"done ", &body[..]].concat();
        let applied = Applied {
            index,
            term: 7,
            reply,
            replayed: false,
            node: 1,
        };
        if let Some(key) = key {
            keys.insert(key, (body, applied.clone()));
        }
        Ok(applied)
    }
}

impl Service for Fake {
    fn links(self: Arc<Self>) -> Arc<dyn LinkService> {
        Arc::<FakeLinks>::clone(&self.links)
    }

    fn apply(
        self: Arc<Self>,
        fsm: String,
        command: Message,
        key: Option<String>,
        _: Instant,
    ) -> Future<Applied> {
        Box::pin(async move { self.run(&fsm, command.body, key).await })
    }

    fn query(
        self: Arc<Self>,
        _: String,
        Message { body, .. }: Message,
        options: QueryOptions,
        deadline: Instant,
    ) -> Future<Queried> {
        if let Some(reply) = body.strip_prefix(b"refuse ") {
            return ready(Err(ApiError::refused(reply.to_vec())));
        }
        if body.starts_with(b"lose") {
            let error = ApiError::new(Code::OutcomeUnknown, "the leader is gone");
            return ready(Err(error));
        }
        let time = deadline
            .duration_since(Instant::now())
            .as_secs_f64()
            .round();
        let seen = format!("{:?} {:?} {time}s ", options.consistency, options.min_index);
        ready(Ok(Queried {
            index: 9,
            reply: [seen.as_bytes(), &body[..]].concat(),
            consistency: options.consistency,
            term: Some(7),
            node: 1,
            staleness: options.max_staleness,
        }))
    }

    fn leaders(self: Arc<Self>, fsm: Option<String>, _: Instant) -> Future<Leaders> {
        let groups = vec![leadership(fsm)];
        ready(Ok(Leaders { groups }))
    }

    fn lead(
        self: Arc<Self>,
        fsm: Option<String>,
        action: LeaderAction,
        _: Instant,
    ) -> Future<Leadership> {
        ready(match action {
            LeaderAction::Transfer { to: Some(9) } => {
                Err(ApiError::new(Code::Conflict, "9 is no voter"))
            }
            LeaderAction::Transfer { to: Some(to) } => Ok(Leadership {
                leader: Some(to),
                ..leadership(fsm)
            }),
            _ => Ok(leadership(fsm)),
        })
    }

    fn set_config(self: Arc<Self>, change: ConfigChange, _: Instant) -> Future<ConfigChanged> {
        ready(match change.set.contains_key("node") {
            true => Err(ApiError::new(Code::Conflict, "node needs a restart")),
            false => Ok(ConfigChanged { nodes: Vec::new() }),
        })
    }

    fn scrape(self: Arc<Self>) -> Future<String> {
        ready(Ok("# EOF\n".into()))
    }

    fn follow(&self, filter: EventFilter, from: Option<u64>) -> Result<Subscriber, ApiError> {
        let followed = self.events.subscribe(filter, from);
        followed.map_err(|error| ApiError::new(Code::Busy, error.to_string()))
    }

    fn put_plugin(
        self: Arc<Self>,
        _: Caller,
        digest: DigestHex,
        bytes: Bytes,
        _: Instant,
    ) -> Future<PluginInfo> {
        if bytes.starts_with(b"bad") {
            let imports = vec!["wasi:sockets/tcp".into(), "env/fork".into()];
            let error = ApiError::new(Code::InvalidPlugin, "it imports what there is not");
            return ready(Err(error.with_details(imports)));
        }
        let info = PluginInfo {
            digest,
            name: "fake".into(),
            version: "1".into(),
            bytes: bytes.len() as u64,
            signers: Vec::new(),
        };
        self.plugins.lock().expect("lock").push(info.clone());
        ready(Ok(info))
    }

    fn list_plugins(self: Arc<Self>, _: Caller, _: Instant) -> Future<Vec<PluginInfo>> {
        if self.leaderless.load(Ordering::SeqCst) {
            return Box::pin(std::future::pending());
        }
        ready(Ok(self.plugins.lock().expect("lock").clone()))
    }

    fn create_fsm(
        self: Arc<Self>,
        name: String,
        spec: CreateFsm,
        _: u64,
        _: Instant,
    ) -> Future<FsmInfo> {
        let info = FsmInfo {
            name: name.clone(),
            group: 5,
            plugin: spec.plugin,
            config: spec.config,
            limits: spec.limits,
            state: FsmState::Running,
        };
        let mut fsms = self.fsms.lock().expect("lock");
        fsms.insert(name, info.clone());
        ready(Ok(info))
    }

    fn list_fsms(self: Arc<Self>, _: Caller, _: Instant) -> Future<Vec<FsmInfo>> {
        ready(Ok(self
            .fsms
            .lock()
            .expect("lock")
            .values()
            .cloned()
            .collect()))
    }

    fn get_fsm(self: Arc<Self>, name: String, _: Instant) -> Future<FsmInfo> {
        let found = self.fsms.lock().expect("lock").get(&name).cloned();
        ready(found.ok_or_else(|| ApiError::new(Code::NotFound, format!("there is no fsm {name}"))))
    }

    fn remove_fsm(self: Arc<Self>, name: String, _: Instant) -> Future<Removed> {
        self.fsms.lock().expect("lock").remove(&name);
        ready(Ok(Removed { name }))
    }

    fn upgrade(
        self: Arc<Self>,
        _: String,
        _: DigestHex,
        _: bool,
        _: Instant,
    ) -> Future<Checked<Upgraded>> {
        let upgraded = Upgraded {
            index: 40,
            unsaved: None,
        };
        ready(Ok(Checked::new(upgraded, None)))
    }

    fn set_limits(
        self: Arc<Self>,
        name: String,
        limits: BTreeMap<String, u64>,
        _: Instant,
    ) -> Future<LimitsSet> {
        if let Some(fsm) = self.fsms.lock().expect("lock").get_mut(&name) {
            fsm.limits.extend(limits);
        }
        ready(Ok(LimitsSet { index: 41 }))
    }

    fn snapshot(
        self: Arc<Self>,
        _: String,
        _: coracle_client::TakeSnapshot,
        _: bool,
        _: Instant,
    ) -> Future<Checked<Snapshotted>> {
        ready(Ok(Checked::new(Snapshotted { index: 41 }, None)))
    }

    fn status(self: Arc<Self>) -> Future<StatusReport> {
        let status = Status {
            node: 1,
            leader: None,
            term: 3,
            fsms: Vec::new(),
            fsyncs: None,
            recovered: None,
        };
        ready(Ok(StatusReport::new(status, Vec::new())))
    }

    fn ready(&self) -> Vec<Check> {
        vec![Check {
            name: "leader".into(),
            ok: false,
            detail: Some("no leader".into()),
        }]
    }
}

// Tested end to end.
impl AuthorityService for Fake {}
impl MemberService for Fake {}
impl TenantService for Fake {}
impl TimeService for Fake {}

/// The word of a role is a token for the cluster; with `-kv` behind it, for that fsm; with `-shop`, for that tenant.
impl AccessService for Fake {
    fn caller(self: Arc<Self>, token: Digest, _: bool, _: Instant) -> Future<Caller> {
        let roles = Role::ALL;
        let scopes = [
            ("", Scope::Cluster),
            ("-kv", Scope::Fsm("kv".into())),
            ("-shop", Scope::Tenant("shop".into())),
        ];
        let mut known = roles.into_iter().flat_map(|role| {
            let word = move |scope| format!("{}{scope}", role.word());
            scopes
                .clone()
                .map(|(name, scope)| (word(name), role, scope))
        });
        let found = known.find(|(word, ..)| access::digest(word) == token);
        let found = found.filter(|_| !self.revoked.load(Ordering::SeqCst));
        ready(match found {
            None => Err(unauthorized("who is that?")),
            Some((principal, role, scope)) => Ok(Caller {
                token,
                access: Arc::new(AccessToken {
                    principal,
                    role,
                    scope,
                    expires: None,
                    parent: None,
                }),
            }),
        })
    }
}

/// Bytes of every snapshot.
pub(super) const SNAPSHOT_BYTES: usize = 16 << 20;

struct Zeros(SnapshotInfo);

impl OpenSnapshot for Zeros {
    fn info(&self) -> &SnapshotInfo {
        &self.0
    }

    fn read(&mut self, _: u64, buffer: &mut [u8]) -> Result<(), String> {
        buffer.fill(0);
        Ok(())
    }
}

impl SnapshotService for Fake {
    fn open_snapshot(
        self: Arc<Self>,
        _: String,
        _: Option<u64>,
        _: Instant,
    ) -> Future<Box<dyn OpenSnapshot>> {
        let info = SnapshotInfo {
            image_only: false,
            index: 1,
            term: 1,
            time: 0,
            group: 5,
            plugin: DigestHex([1; 32]),
            bytes: SNAPSHOT_BYTES as u64,
            digest: DigestHex([2; 32]),
        };
        ready(Ok(Box::new(Zeros(info))))
    }
}
