//! Admission control: authentication, authorization and concurrency limits. HTTP requests, the runs of a batch and
//! native protocol frames all get their [`Permit`] from [`Admission::admit`].
//!
//! A *slot* is a unit of a concurrency limit, held while a request is in progress. A *run* is a group of consecutive
//! commands from a batch that are submitted together.

mod caller;
pub(crate) mod clients;
mod denials;
mod limits;
mod long_lived;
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
use self::long_lived::LongLivedConnections;
use self::slots::Slots;
use crate::api::{ApiError, Caller, Connected, Service};
use crate::metrics::Metrics;

pub(crate) use self::caller::{ConnectionInfo, ConnectionSecurity, Permission, unauthorized};
pub use self::limits::HttpLimits;
pub(crate) use self::limits::RequestTimeout;
pub(crate) use self::long_lived::LongLivedSlot;
pub(crate) use self::slots::{GuardedBytes, Slot};

/// The default size limit of a JSON body.
const JSON_BYTES: usize = 16 << 10;

/// The memory overhead charged for each command or query in a batch.
const BYTES_PER_COMMAND: usize = 1 << 10;

/// How long a successful token check remains valid.
pub(crate) const TOKEN_CHECK_TTL: Duration = Duration::from_millis(100);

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
const MAX_STATISTICS_REQUESTS: usize = 64;

/// The admission policy of an API operation.
#[derive(Clone, Copy)]
pub(crate) struct AdmissionPolicy {
    /// The OpenAPI operation id, which code generators use as a function name.
    pub(crate) name: &'static str,
    /// Whether the operation is audited.
    pub(crate) recorded: bool,
    /// The required permission.
    pub(crate) needs: Permission,
    /// Returns the maximum body size.
    pub(crate) body_bytes: fn(&HttpLimits) -> usize,
    /// Whether a request needs a slot. Operations needed to manage an overloaded node do not.
    pub(crate) gated: bool,
    /// Whether responses have an entity tag, in which case the handler evaluates `If-Match`.
    pub(crate) is_tagged: bool,
}

impl AdmissionPolicy {
    /// Returns the policy of an operation that takes a slot and a small body, and is not in the audit trail.
    pub(crate) const fn of(name: &'static str, needs: Permission) -> Self {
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
pub(crate) struct AdmissionRequest<'a> {
    pub(crate) conn: &'a ConnectionInfo,
    pub(crate) policy: AdmissionPolicy,
    /// The cluster, tenant or fsm that the request targets.
    pub(crate) scope: &'a Scope,
    /// The credential digest and the requested timeout, or the error from parsing them.
    pub(crate) credentials: Result<(Digest, RequestTimeout), ApiError>,
}

/// An admitted request. Its slot is released once the permit and all clones of the payload are dropped.
pub(crate) struct Permit {
    pub(crate) caller: Caller,
    pub(crate) time: RequestTimeout,
    _slot: Option<Arc<Slot>>,
}

impl Permit {
    /// Releases the permit's hold on the slot before a long wait.
    pub(crate) fn leave(self) -> (Caller, RequestTimeout) {
        (self.caller, self.time)
    }
}

/// The resources that a watching or waiting client holds instead of a request slot.
pub(crate) struct WatcherSlot {
    _slot: Slot,
    _lasting: Arc<LongLivedSlot>,
    _connection: Option<Connected>,
    metrics: Arc<Metrics>,
}

impl Drop for WatcherSlot {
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
        *self = Self::from_owner(GuardedBytes(std::mem::take(self), Arc::clone(slot)));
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
    long_lived: LongLivedConnections,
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
            long_lived: LongLivedConnections::default(),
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
        admission_request: AdmissionRequest<'_>,
        payload: impl Future<Output = Result<P, ApiError>>,
    ) -> Result<(Permit, P), ApiError> {
        let (policy, scope) = (admission_request.policy, admission_request.scope);
        let (mut caller, time) = self.identify(admission_request).await?;
        let began = Instant::now();
        let mut payload = payload.await?;
        if began.elapsed() > TOKEN_CHECK_TTL {
            // Its token may have been revoked meanwhile.
            caller = self.authorize(caller.token, time, policy, scope).await?;
        }
        let slot = policy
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
        admission_request: AdmissionRequest<'_>,
    ) -> Result<(Caller, RequestTimeout), ApiError> {
        let AdmissionRequest {
            conn,
            policy,
            scope,
            credentials,
        } = admission_request;
        let identified = async {
            let (token, time) = credentials?;
            let caller = self.authorize(token, time, policy, scope).await?;
            if let Some(tenant) = caller.access.scope.tenant() {
                conn.client.charge_to(tenant, &*self.service)?;
            }
            Ok((caller, time))
        };
        identified
            .await
            .inspect_err(|error| self.denials.log(conn, policy, error))
    }

    /// Whether a previously accepted token is still valid. Long responses check this periodically.
    pub(crate) async fn is_still_valid(&self, token: Digest) -> bool {
        self.revalidate(token).await.is_ok()
    }

    /// Revalidates a token. The error distinguishes a revoked token from a partitioned node.
    pub(crate) async fn revalidate(&self, token: Digest) -> Result<(), ApiError> {
        let deadline = Instant::now() + TOKEN_RECHECK_TIMEOUT;
        self.service()
            .caller(token, false, deadline)
            .await
            .map(drop)
    }

    /// Takes a slot for a plugin upload.
    pub(crate) fn upload_slot(&self, caller: &Caller) -> Result<Slot, ApiError> {
        let slot = self.take(&self.uploads, &non_fsm_key(caller), 0, MAX_UPLOADS);
        slot.ok_or_else(|| ApiError::new(Code::Busy, "too many uploads are in progress"))
    }

    /// Takes a slot for reading counters or slow commands. The pool is separate, so that diagnostics work under
    /// overload.
    pub(crate) fn statistics_slot(&self, caller: &Caller) -> Result<Slot, ApiError> {
        let slot = self.take(
            &self.surveys,
            &non_fsm_key(caller),
            0,
            MAX_STATISTICS_REQUESTS,
        );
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
    pub(crate) fn long_lived(
        &self,
        conn: &ConnectionInfo,
        caller: &Caller,
    ) -> Result<Arc<LongLivedSlot>, ApiError> {
        self.long_lived_slot(conn, &non_fsm_key(caller))
    }

    fn long_lived_slot(
        &self,
        conn: &ConnectionInfo,
        fsm: &str,
    ) -> Result<Arc<LongLivedSlot>, ApiError> {
        let limit = self.limits().connections();
        let room = limit.saturating_sub(self.requests.count());
        conn.client
            .long_lived(|| self.long_lived.add(fsm, room))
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
    pub(crate) fn watcher_slot(
        &self,
        (conn, caller): (&ConnectionInfo, &Caller),
        fsm: &str,
        bytes: usize,
    ) -> Result<WatcherSlot, ApiError> {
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
        let (long_lived, tenant) = (
            self.long_lived_slot(conn, fsm)?,
            caller.access.scope.tenant(),
        );
        let connection = tenant
            .map(|tenant| self.service.connect(tenant))
            .transpose()?;
        self.metrics.api.watchers.inc();
        Ok(WatcherSlot {
            _slot: slot,
            _lasting: long_lived,
            _connection: connection,
            metrics: Arc::clone(&self.metrics),
        })
    }

    /// Authenticates a token and checks its permission for `scope`.
    async fn authorize(
        &self,
        token: Digest,
        time: RequestTimeout,
        policy: AdmissionPolicy,
        scope: &Scope,
    ) -> Result<Caller, ApiError> {
        // Operations without a slot must work during an outage, so they use local token state.
        let known = self.service().caller(token, !policy.gated, time.deadline());
        let caller = time.read(known).await?;
        policy.needs.check(&caller, scope)?;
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
            _ => &non_fsm_key(caller),
        };
        let limit = self.limits().slots(self.long_lived.count());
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
fn non_fsm_key(caller: &Caller) -> String {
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
