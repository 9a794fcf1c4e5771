//! Admission control: authentication, authorization and concurrency limits. HTTP requests, the runs of a batch and
//! native protocol frames all get their [`Permit`] from [`Admission::admit`].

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

/// The default size limit of a JSON body.
const JSON_BYTES: usize = 16 << 10;

/// The memory overhead charged for each command or query in a batch.
const BYTES_PER_COMMAND: usize = 1 << 10;

/// How long a successful token check remains valid.
pub(crate) const SOON: Duration = Duration::from_millis(100);

/// The timeout for rechecking a token. It allows a newly started node to catch up on revocations.
const TOKEN_RECHECK_TIMEOUT: Duration = Duration::from_secs(15);

/// The maximum number of concurrent plugin uploads, each buffered in memory. No tenant can take all slots.
const MAX_UPLOADS: usize = 4;

/// The maximum number of concurrent snapshot downloads. Each keeps its file on disk until it finishes, even if a newer
/// snapshot has replaced it.
const MAX_DOWNLOADS: usize = 64;

/// Slots for reads of rows and timers. Each takes a thread and the memory of a page.
const MAX_INSPECTIONS: usize = 32;

/// Slots for requests that look at all fsms or ask all nodes.
const MAX_SURVEYS: usize = 64;

/// The admission policy of an API operation.
#[derive(Clone, Copy)]
pub(crate) struct Entrance {
    /// The OpenAPI operation id, which code generators use as a function name.
    pub(crate) name: &'static str,
    /// Whether the operation is audited.
    pub(crate) recorded: bool,
    /// The required permission.
    pub(crate) needs: Needs,
    /// Returns the maximum body size.
    pub(crate) body_bytes: fn(&HttpLimits) -> usize,
    /// Whether a request needs a slot. Operations needed to manage an overloaded node do not.
    pub(crate) gated: bool,
    /// Whether responses have an entity tag, in which case the handler evaluates `If-Match`.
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

/// A request awaiting admission.
pub(crate) struct Applicant<'a> {
    pub(crate) came: &'a Came,
    pub(crate) entrance: Entrance,
    /// The cluster, tenant or fsm that the request targets.
    pub(crate) scope: &'a Scope,
    /// The credential digest and the requested timeout, or the error from parsing them.
    pub(crate) credentials: Result<(Digest, Time), ApiError>,
}

/// An admitted request. Its slot is released once the permit and all clones of the payload are dropped.
pub(crate) struct Permit {
    pub(crate) caller: Caller,
    pub(crate) time: Time,
    _slot: Option<Arc<Slot>>,
}

impl Permit {
    /// Releases the permit's hold on the slot before a long wait.
    pub(crate) fn leave(self) -> (Caller, Time) {
        (self.caller, self.time)
    }
}

/// The resources that a watching or waiting client holds instead of a request slot.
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

/// A request's payload.
pub(crate) trait Payload {
    /// Returns the memory to charge for the payload.
    fn bytes(&self) -> usize;

    /// Ties `slot` to the payload's memory, which can outlive a cancelled request.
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

/// The admission control in front of a [`Service`].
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
    /// Creates the admission control. `limits` may change at run time.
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

    /// Admits or rejects a request without queueing it.
    ///
    /// The payload is read after authentication but before a slot is taken, so a slow sender cannot block other
    /// clients.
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

    /// Authenticates and authorizes a request, as the first step of [`admit`](Self::admit). Streams call this once and
    /// then admit each request.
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

    /// Whether a previously accepted token is still valid. Long responses check this periodically.
    pub(crate) async fn is_still_good(&self, token: Digest) -> bool {
        self.check_again(token).await.is_ok()
    }

    /// Revalidates a token. The error distinguishes a revoked token from a partitioned node.
    pub(crate) async fn check_again(&self, token: Digest) -> Result<(), ApiError> {
        let deadline = Instant::now() + TOKEN_RECHECK_TIMEOUT;
        self.service()
            .caller(token, false, deadline)
            .await
            .map(drop)
    }

    /// Takes a slot for a plugin upload.
    pub(crate) fn upload_slot(&self, caller: &Caller) -> Result<Slot, ApiError> {
        let slot = self.take(&self.uploads, &beside_fsms(caller), 0, MAX_UPLOADS);
        slot.ok_or_else(|| ApiError::new(Code::Busy, "too many uploads are in progress"))
    }

    /// Takes a slot for reading counters or slow commands. The pool is separate, so that diagnostics work under
    /// overload.
    pub(crate) fn survey_slot(&self, caller: &Caller) -> Result<Slot, ApiError> {
        let slot = self.take(&self.surveys, &beside_fsms(caller), 0, MAX_SURVEYS);
        slot.ok_or_else(|| {
            ApiError::new(
                Code::Busy,
                "too many requests for statistics are in progress",
            )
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

    /// Takes a slot for a snapshot download.
    pub(crate) fn download_slot(&self, fsm: &str) -> Result<Slot, ApiError> {
        self.take(&self.downloads, fsm, 0, MAX_DOWNLOADS)
            .ok_or_else(|| {
                let detail = format!("too many snapshot downloads of fsm {fsm} are in progress");
                ApiError::new(Code::Busy, detail)
            })
    }

    /// Registers the request's connection as long-lived.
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
                    "too many connections to this node have open watches or waiting calls",
                )
                .with_hint(hint)
            })
    }

    /// Takes a slot for an event stream, or for a waiting command of size `bytes`. The slot also counts as a connection
    /// of the caller's tenant.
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
                let detail =
                    format!("fsm {fsm} has too many watches and waiting calls on this node");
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

    /// Authenticates a token and checks its permission for `scope`.
    async fn authorize(
        &self,
        token: Digest,
        time: Time,
        entrance: Entrance,
        scope: &Scope,
    ) -> Result<Caller, ApiError> {
        // Operations without a slot must work during an outage, so they use local token state.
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

    /// Takes a slot, within the weighted share of the fsm's tenant.
    fn take(&self, slots: &Arc<Slots>, fsm: &str, bytes: usize, limit: usize) -> Option<Slot> {
        let weight = self.service.weight(tenant_of(fsm));
        slots.take(fsm, bytes, limit, usize::try_from(weight).unwrap_or(1))
    }
}

/// Returns the accounting key for a request that targets no fsm. It is charged to the caller's tenant.
fn beside_fsms(caller: &Caller) -> String {
    let tenant = caller.access.scope.tenant();
    tenant.map_or_else(String::new, |tenant| format!("{tenant}/"))
}

/// A guard that counts a request as in flight.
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
