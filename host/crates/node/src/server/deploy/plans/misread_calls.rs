//! Finds the pending timers and callbacks whose arguments another plugin would accept with a different meaning.

use std::collections::BTreeMap;

use coracle_client::Code;
use coracle_contract::timer_values::retyped_parameters;
use coracle_contract::{Digest, MachineSpec, method_of};
use coracle_driver::fsm::Worker;
use coracle_proto::GroupId;
use tokio::time::Instant;

use super::Plans;
use crate::server::deploy::write_pauses::WritePause;
use crate::server::rpc::Failure;

/// The path of a parameter that changes between text and bytes, by the name of its method.
type Retyped = BTreeMap<String, String>;

impl Plans {
    /// Returns the reason, if an argument of a pending timer or callback would prevent a change to `spec`.
    pub(in crate::server::deploy) async fn misread_argument(
        &self,
        group: GroupId,
        running: Digest,
        spec: MachineSpec,
        deadline: Instant,
    ) -> Result<Option<String>, Failure> {
        let retyped = self.retyped([running, spec.plugin]).await?;
        if let Some(reason) = self.misread_string(group, retyped, deadline).await? {
            return Ok(Some(reason));
        }
        let schema = self.schema(spec.plugin).await?;
        let check = move |worker: &Worker| worker.misread_duration(&spec, schema.as_deref());
        self.fsms.visit(group, false, check, deadline).await
    }

    /// Refuses the second plugin if it would confuse text and bytes in a pending call. If writes could schedule such a call,
    /// pauses them unless `pause` already does. The caller must hold the pause until the plugin is active.
    ///
    /// Replicas check durations when they apply the change. The leader checks strings instead, because replicas of
    /// different releases must agree on the outcome of an entry.
    pub(in crate::server::deploy) async fn check_strings(
        &self,
        group: GroupId,
        plugins: [Digest; 2],
        pause: &mut Option<WritePause>,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let retyped = self.retyped(plugins).await?;
        if retyped.is_empty() {
            return Ok(());
        }
        if pause.is_none() {
            *pause = Some(self.write_pauses.begin(group, deadline).await?);
        }
        match self.misread_string(group, retyped, deadline).await? {
            Some(reason) => Err(Failure::not_applied(
                Code::Conflict,
                format!("the plugin is refused, because {reason}"),
            )),
            None => Ok(()),
        }
    }

    async fn retyped(&self, [running, next]: [Digest; 2]) -> Result<Retyped, Failure> {
        let schemas = self.schema(running).await?.zip(self.schema(next).await?);
        Ok(schemas
            .map(|(running, next)| retyped_parameters(&running, &next))
            .unwrap_or_default())
    }

    async fn misread_string(
        &self,
        group: GroupId,
        retyped: Retyped,
        deadline: Instant,
    ) -> Result<Option<String>, Failure> {
        if retyped.is_empty() {
            return Ok(None);
        }
        self.visit_pending_calls(group, true, deadline, move |calls| {
            let mut found = calls.filter_map(|call| retyped.get_key_value(str::from_utf8(method_of(&call)).ok()?));
            let (method, path) = found.next()?;
            Some(format!(
                "`{path:.80}` changes between text and bytes (an untyped value counts as text), so a pending call \
                 to `{method}` would be misread: add another method instead, or upgrade after such timers and \
                 callbacks have run"
            ))
        })
        .await
    }
}
