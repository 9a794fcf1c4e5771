//! The one way in: who asks, whether he may, and whether there is room. Single requests over HTTP, the runs of a batch and the
//! frames of the native protocol all get their [`Permit`] from [`Admission::admit`].

mod caller;
pub(crate) mod clients;
mod denials;
mod lasting;
mod limits;
mod slots;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coracle_client::Code;
use coracle_client::wire::{Ask, Run};
use coracle_contract::Digest;
use coracle_driver::directory::{Scope, tenant_of};
use tokio::sync::watch;
use tokio::time::Instant;

use self::denials::Denials;
use self::lasting::LastingConnections;
use self::slots::Slots;
use crate::api::{ApiError, Caller, Connected, Service};
use crate::metrics::Metrics;

pub(crate) use self::caller::{Came, Needs, Way, unauthorized};
pub(crate) use self::lasting::Lasting;
pub use self::limits::HttpLimits;
pub(crate) use self::limits::Time;
pub(crate) use self::slots::{Slot, With};

/// Bytes of a JSON body.
const JSON_BYTES: usize = 16 << 10;

/// What each command or query of a batch counts beside its bytes.
const BYTES_PER_COMMAND: usize = 1 << 10;

/// A token that was good so long ago still is, as far as anybody promises.
pub(crate) const SOON: Duration = Duration::from_millis(100);

/// The time that a node which has just started gets to learn again whose tokens are good.
const TOKEN_RECHECK_TIMEOUT: Duration = Duration::from_secs(15);

/// Slots for plugins that are taken in; each is in memory. No tenant has them all.
const MAX_UPLOADS: usize = 4;

/// Slots for snapshots that are fetched. The disk keeps the file of each until its last byte is taken, also when a newer
/// snapshot has replaced it.
const MAX_DOWNLOADS: usize = 64;

/// Slots for reads of rows and timers. Each takes a thread and the memory of a page.
const MAX_INSPECTIONS: usize = 32;

/// Slots for requests that look at all fsms or ask all nodes.
const MAX_SURVEYS: usize = 64;

/// How an operation takes requests in.
#[derive(Clone, Copy)]
pub(crate) struct Entrance {
    /// The operation's name in the description; program generators make functions of it.
    pub(crate) name: &'static str,
    /// Whether the audit trail says who did it.
    pub(crate) recorded: bool,
    /// Who may come in.
    pub(crate) needs: Needs,
    /// The most bytes that a body may have.
    pub(crate) body_bytes: fn(&HttpLimits) -> usize,
    /// Whether a request needs a slot. What an operator needs on a busy node does not.
    pub(crate) gated: bool,
    /// Whether its answers have an entity tag, so that the handler judges `If-Match`.
    pub(crate) is_tagged: bool,
}

impl Entrance {
    /// Returns the entrance of an operation that takes a slot and a small body, and is not in the audit trail.
    pub(crate) const fn of(name: &'static str, needs: Needs) -> Self {
        Self {
            name,
            recorded: false,
            needs,
            body_bytes: |_| JSON_BYTES,
            gated: true,
            is_tagged: false,
        }
    }
}

/// A request that wants in.
pub(crate) struct Applicant<'a> {
    pub(crate) came: &'a Came,
    pub(crate) entrance: Entrance,
    /// What it is about.
    pub(crate) scope: &'a Scope,
    /// By what its client is known, and the time that it gives; or why that cannot be read.
    pub(crate) credentials: Result<(Digest, Time), ApiError>,
}

/// A request is let in. Its slot is free again when this and the last copy of its payload are gone.
pub(crate) struct Permit {
    pub(crate) caller: Caller,
    pub(crate) time: Time,
    _slot: Option<Arc<Slot>>,
}

impl Permit {
    /// Gives the slot back, for a request that goes on to wait.
    pub(crate) fn leave(self) -> (Caller, Time) {
        (self.caller, self.time)
    }
}

/// What a client has while it watches or waits, instead of a slot among the requests.
pub(crate) struct WatcherPlace {
    _slot: Slot,
    _lasting: Arc<Lasting>,
    _connection: Option<Connected>,
    metrics: Arc<Metrics>,
}

impl Drop for WatcherPlace {
    fn drop(&mut self) {
        self.metrics.api.watchers.dec();
    }
}

/// What a request brings.
pub(crate) trait Payload {
    /// The memory that it counts for.
    fn bytes(&self) -> usize;

    /// Keeps the slot for as long as that memory, also when nobody waits for the answer any more.
    fn keep(&mut self, slot: &Arc<Slot>);
}

impl Payload for Bytes {
    fn bytes(&self) -> usize {
        self.len()
    }

    fn keep(&mut self, slot: &Arc<Slot>) {
        *self = Self::from_owner(With(std::mem::take(self), Arc::clone(slot)));
    }
}

impl Payload for Ask {
    fn bytes(&self) -> usize {
        let (Self::Apply(Run { bodies, .. }) | Self::Query(_, bodies)) = self else {
            return 0;
        };
        bodies
            .iter()
            .map(|body| body.len() + BYTES_PER_COMMAND)
            .sum()
    }

    fn keep(&mut self, slot: &Arc<Slot>) {
        if let Self::Apply(Run { bodies, .. }) | Self::Query(_, bodies) = self
            && let Some(first) = Arc::make_mut(bodies).first_mut()
        {
            first.keep(slot);
        }
    }
}

/// What stands between the clients and a [`Service`].
pub(crate) struct Admission {
    service: Arc<dyn Service>,
    limits: watch::Receiver<HttpLimits>,
    metrics: Arc<Metrics>,
    requests: Arc<Slots>,
    uploads: Arc<Slots>,
    downloads: Arc<Slots>,
    inspections: Arc<Slots>,
    surveys: Arc<Slots>,
    watchers: Arc<Slots>,
    lasting: LastingConnections,
    denials: Denials,
}

impl fmt::Debug for Admission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Admission")
            .field("limits", &self.limits())
            .finish_non_exhaustive()
    }
}

impl Admission {
    /// The limits may change while it serves.
    pub(crate) fn new(
        service: Arc<dyn Service>,
        limits: watch::Receiver<HttpLimits>,
        metrics: Arc<Metrics>,
    ) -> Self {
        Self {
            service,
            limits,
            metrics,
            requests: Arc::default(),
            uploads: Arc::default(),
            downloads: Arc::default(),
            inspections: Arc::default(),
            surveys: Arc::default(),
            watchers: Arc::default(),
            lasting: LastingConnections::default(),
            denials: Denials::default(),
        }
    }

    pub(crate) fn service(&self) -> Arc<dyn Service> {
        Arc::clone(&self.service)
    }

    pub(crate) fn limits(&self) -> HttpLimits {
        *self.limits.borrow()
    }

    pub(crate) fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    /// Lets a request in, or says at once why not.
    ///
    /// Its payload is awaited when it is known who asks, and it takes its slot after that: a client that sends a byte now and
    /// then waits for itself alone.
    pub(crate) async fn admit<P: Payload>(
        &self,
        applicant: Applicant<'_>,
        payload: impl Future<Output = Result<P, ApiError>>,
    ) -> Result<(Permit, P), ApiError> {
        let (entrance, scope) = (applicant.entrance, applicant.scope);
        let (mut caller, time) = self.identify(applicant).await?;
        let began = Instant::now();
        let mut payload = payload.await?;
        if began.elapsed() > SOON {
            // Its token may have been revoked meanwhile.
            caller = self.authorize(caller.token, time, entrance, scope).await?;
        }
        let slot = entrance
            .gated
            .then(|| self.request_slot(&caller, scope, payload.bytes()));
        let _slot = slot.transpose()?.inspect(|slot| payload.keep(slot));
        Ok((
            Permit {
                caller,
                time,
                _slot,
            },
            payload,
        ))
    }

    /// The first step of [`admit`](Self::admit). By itself it opens a stream of requests, of which each is admitted.
    pub(crate) async fn identify(
        &self,
        applicant: Applicant<'_>,
    ) -> Result<(Caller, Time), ApiError> {
        let Applicant {
            came,
            entrance,
            scope,
            credentials,
        } = applicant;
        let identified = async {
            let (token, time) = credentials?;
            let caller = self.authorize(token, time, entrance, scope).await?;
            if let Some(tenant) = caller.access.scope.tenant() {
                came.client.belongs_to(tenant, &*self.service)?;
            }
            Ok((caller, time))
        };
        identified
            .await
            .inspect_err(|error| self.denials.log(came, entrance, error))
    }

    /// Whether a token that was good still is. Answers that take long ask now and then.
    pub(crate) async fn is_still_good(&self, token: Digest) -> bool {
        self.check_again(token).await.is_ok()
    }

    /// Checks a token that was good once more. The error tells a revoked token from a node that is cut off.
    pub(crate) async fn check_again(&self, token: Digest) -> Result<(), ApiError> {
        let deadline = Instant::now() + TOKEN_RECHECK_TIMEOUT;
        self.service()
            .caller(token, false, deadline)
            .await
            .map(drop)
    }

    /// A slot for a plugin that this caller brings.
    pub(crate) fn upload_slot(&self, caller: &Caller) -> Result<Slot, ApiError> {
        let slot = self.take(&self.uploads, &beside_fsms(caller), 0, MAX_UPLOADS);
        slot.ok_or_else(|| ApiError::new(Code::Busy, "too many uploads are in progress"))
    }

    /// A slot for a look at counters or slow commands, which is wanted most when those for requests are taken.
    pub(crate) fn survey_slot(&self, caller: &Caller) -> Result<Slot, ApiError> {
        let slot = self.take(&self.surveys, &beside_fsms(caller), 0, MAX_SURVEYS);
        slot.ok_or_else(|| {
            ApiError::new(Code::Busy, "too many requests for counters are in progress")
        })
    }

    /// A slot for reading the rows or timers of this fsm.
    pub(crate) fn inspection_slot(&self, fsm: &str) -> Result<Slot, ApiError> {
        let slot = self.take(&self.inspections, fsm, 0, MAX_INSPECTIONS);
        slot.ok_or_else(|| {
            ApiError::new(
                Code::Busy,
                "too many reads of rows or timers are in progress",
            )
        })
    }

    /// A slot for a snapshot of this fsm that is fetched.
    pub(crate) fn download_slot(&self, fsm: &str) -> Result<Slot, ApiError> {
        self.take(&self.downloads, fsm, 0, MAX_DOWNLOADS)
            .ok_or_else(|| {
                let detail = format!("too many snapshots of fsm {fsm} are being fetched");
                ApiError::new(Code::Busy, detail)
            })
    }

    /// Lets a request keep its connection open for long.
    pub(crate) fn lasting(&self, came: &Came, caller: &Caller) -> Result<Arc<Lasting>, ApiError> {
        self.lasting_for(came, &beside_fsms(caller))
    }

    fn lasting_for(&self, came: &Came, fsm: &str) -> Result<Arc<Lasting>, ApiError> {
        let limit = self.limits().connections();
        let room = limit.saturating_sub(self.requests.count());
        came.client
            .lasting(|| self.lasting.add(fsm, room))
            .ok_or_else(|| {
                let hint = format!(
                    "use another node, or raise `limits.http_connections`, which is {limit}"
                );
                ApiError::new(
                    Code::Busy,
                    "too many connections watch or wait on this node",
                )
                .with_hint(hint)
            })
    }

    /// A place for a stream of this fsm's events, or for a command of so many bytes that waits. It counts as one more
    /// connection of the caller's tenant.
    pub(crate) fn watcher_place(
        &self,
        (came, caller): (&Came, &Caller),
        fsm: &str,
        bytes: usize,
    ) -> Result<WatcherPlace, ApiError> {
        let limit = self.service().methods().max_watchers();
        let slot = self
            .take(&self.watchers, fsm, bytes, limit)
            .ok_or_else(|| {
                let detail = format!("too many clients watch or wait for fsm {fsm} on this node");
                let hint =
                    format!("use another node, or raise `limits.watchers`, which is {limit}");
                ApiError::new(Code::Busy, detail).with_hint(hint)
            })?;
        let (lasting, tenant) = (self.lasting_for(came, fsm)?, caller.access.scope.tenant());
        let connection = tenant.map(|it| self.service.connect(it)).transpose()?;
        self.metrics.api.watchers.inc();
        Ok(WatcherPlace {
            _slot: slot,
            _lasting: lasting,
            _connection: connection,
            metrics: Arc::clone(&self.metrics),
        })
    }

    /// The bearer of a token, if that is good for what is asked.
    async fn authorize(
        &self,
        token: Digest,
        time: Time,
        entrance: Entrance,
        scope: &Scope,
    ) -> Result<Caller, ApiError> {
        // What takes no slot is for an operator whose cluster may be in trouble.
        let known = self
            .service()
            .caller(token, !entrance.gated, time.deadline());
        let caller = time.read(known).await?;
        entrance.needs.check(&caller, scope)?;
        Ok(caller)
    }

    fn request_slot(
        &self,
        caller: &Caller,
        scope: &Scope,
        bytes: usize,
    ) -> Result<Arc<Slot>, ApiError> {
        let fsm = match scope {
            Scope::Fsm(name) => name,
            _ => &beside_fsms(caller),
        };
        let limit = self.limits().slots(self.lasting.count());
        let slot = self.take(&self.requests, fsm, bytes, limit);
        slot.map(Arc::new).ok_or_else(|| {
            self.metrics.api.turned_away.inc();
            let detail = match fsm.as_str() {
                "" => "too many requests are in progress".to_owned(),
                fsm => format!("too many requests are in progress for {fsm:?}"),
            };
            ApiError::new(Code::Busy, detail)
        })
    }

    /// One of the slots, of which the fsm's tenant has the share that its weight says.
    fn take(&self, slots: &Arc<Slots>, fsm: &str, bytes: usize, limit: usize) -> Option<Slot> {
        let weight = self.service.weight(tenant_of(fsm));
        slots.take(fsm, bytes, limit, usize::try_from(weight).unwrap_or(1))
    }
}

/// The name under which a caller's request counts that is for no fsm: for its tenant, beside that tenant's fsms.
fn beside_fsms(caller: &Caller) -> String {
    let tenant = caller.access.scope.tenant();
    tenant.map_or_else(String::new, |tenant| format!("{tenant}/"))
}

/// Counts a request until it is answered or its client has gone.
pub(crate) struct Inflight<'a>(&'a Metrics);

impl<'a> Inflight<'a> {
    pub(crate) fn begin(metrics: &'a Metrics) -> Self {
        metrics.api.inflight.inc();
        Self(metrics)
    }
}

impl Drop for Inflight<'_> {
    fn drop(&mut self) {
        self.0.api.inflight.dec();
    }
}
