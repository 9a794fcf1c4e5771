//! Size limits, concurrency limits and timeouts for client requests.

use std::future::Future;
use std::sync::LazyLock;
use std::time::Duration;

use coracle_client::{Code, Outcome};
use rustix::process::{Resource, getrlimit, setrlimit};
use tokio::time::{Instant, timeout};

use crate::api::ApiError;

/// How much longer than its own timeout the service may take to answer.
const GRACE: Duration = Duration::from_millis(250);

/// The limits of the client API, for both HTTP and the native protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HttpLimits {
    /// The maximum size of a command or query.
    pub command_bytes: usize,
    /// The maximum size of a plugin.
    pub plugin_bytes: usize,
    /// The number of slots for in-flight requests, excluding probes. Further requests get 503 `busy`.
    pub requests: usize,
    /// The maximum number of open connections. A new connection evicts the longest-idle one.
    pub connections: usize,
    /// The default timeout of a command or query.
    pub timeout: Duration,
    /// The maximum timeout that a request may specify.
    pub max_timeout: Duration,
}

impl Default for HttpLimits {
    fn default() -> Self {
        Self {
            command_bytes: 1 << 20,
            plugin_bytes: 64 << 20,
            requests: 1024,
            connections: 2048,
            timeout: Duration::from_secs(5),
            max_timeout: Duration::from_secs(600),
        }
    }
}

impl HttpLimits {
    /// Returns the request limit, given the number of long-lived connections. Half of the other connections stay
    /// evictable.
    pub(crate) fn slots(&self, long_lived: usize) -> usize {
        self.requests
            .min(self.connections().saturating_sub(long_lived).div_ceil(2))
    }

    /// Returns the connection limit, capped at half of the file descriptor limit. The log, snapshots and peers need the
    /// rest.
    pub(crate) fn connections(&self) -> usize {
        static FILES: LazyLock<Option<u64>> = LazyLock::new(raise_file_limit);
        let files = FILES.and_then(|files| usize::try_from(files).ok());
        files.map_or(self.connections, |files| self.connections.min(files / 2))
    }
}

/// Raises the soft limit on open files as far as allowed, and returns the resulting limit.
fn raise_file_limit() -> Option<u64> {
    let mut files = getrlimit(Resource::Nofile);
    let max_files = files
        .maximum
        .into_iter()
        .fold(coracle_os::MAX_OPEN_FILES, u64::min);
    files.current = files.current.map(|granted| granted.max(max_files));
    if let Err(error) = setrlimit(Resource::Nofile, files) {
        tracing::warn!(%error, "cannot raise the limit on open files");
    }
    getrlimit(Resource::Nofile).current
}

/// A request's timeout, which starts once the request is fully received.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RequestTimeout(pub(crate) Duration);

impl RequestTimeout {
    /// Returns the deadline for a service call that starts now.
    pub(crate) fn deadline(self) -> Instant {
        Instant::now() + self.0
    }

    /// Awaits a write. If the write overruns its own deadline, fails with an unknown outcome.
    pub(crate) async fn act<T>(
        self,
        change: impl Future<Output = Result<T, ApiError>>,
    ) -> Result<T, ApiError> {
        let ended = timeout(self.0 + GRACE, change).await;
        ended.unwrap_or_else(|_| {
            let detail = format!("the request did not complete within {:?}", self.0);
            Err(ApiError::new(Code::Timeout, detail))
        })
    }

    /// Awaits a read. Reads change nothing, so every failure is reported as not applied.
    pub(crate) async fn read<T>(
        self,
        question: impl Future<Output = Result<T, ApiError>>,
    ) -> Result<T, ApiError> {
        self.act(question).await.map_err(|error| {
            let problem = error.problem();
            if problem.code == Code::OutcomeUnknown {
                return ApiError::new(Code::Unavailable, problem.detail.clone());
            }
            error.with_outcome(Outcome::NotApplied)
        })
    }
}
