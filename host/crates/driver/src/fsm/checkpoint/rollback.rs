//! Switches an fsm back to an earlier plugin, with its current state or a replayed one.

use coracle_contract::MachineSpec;

use super::refusals::{check_links, in_use, refusal};
use super::saving::RestartCause;
use super::types::Checkpoint;
use crate::fsm::chain::ChainLink;
use crate::fsm::round_trip::FieldFilter;
use crate::fsm::stop::{StepError, StopReason};
use crate::fsm::upload::Upload;
use crate::rollback::{Rollback, StateAfter};
use crate::task::Step;

impl Checkpoint<'_> {
    /// Switches to an earlier plugin. Keys and sessions are kept, so that a retry gets the acknowledged answer.
    pub(super) fn roll_back(
        &mut self,
        current_spec: MachineSpec,
        rollback: &Rollback,
    ) -> Result<ChainLink, StepError> {
        let (plugin, index) = (rollback.plugin, self.position.index);
        // A replayed state is valid only if it includes every entry before this one.
        if matches!(rollback.state, StateAfter::Replayed { after, .. } if after != index - 1) {
            return Err(in_use().into());
        }
        if !self.context.machines.has(&plugin) {
            return Err(StopReason::PluginMissing(plugin).into());
        }
        let (spec, entry) = (
            MachineSpec {
                plugin,
                ..current_spec
            },
            self.environment,
        );
        let schema = self.context.machines.schema(&spec);
        let schema = schema.map_err(|fault| StepError::of(Step::Restore, fault))?;
        let schema = schema.as_deref();
        self.save_until(0)?;
        let mut next_state = self.replicated.clone();
        check_links(&next_state, schema)?;
        let header = self.header(&next_state, &spec);
        let stranded = next_state
            .host_state_mut()
            .map_or(0, |state| state.drop_stranded(schema));
        next_state.begin(entry, schema);
        let file = match &rollback.state {
            StateAfter::Present {
                drops_timers: false,
                ..
            } if stranded > 0 => {
                return Err(refusal(format!("it has no method for {stranded} timers")).into());
            }
            StateAfter::Present {
                dropped,
                drops_timers,
            } => {
                self.check_durations(&next_state, &spec, schema)?;
                next_state.activate(entry, &spec);
                let rows = self.guest.rows().cloned();
                self.write_logical(
                    &header,
                    (&next_state, rows),
                    RestartCause::CodeRollback {
                        accepts_losses: *drops_timers,
                    },
                    |guest, file| {
                        let mut state = FieldFilter::new(dropped, file);
                        guest.write_state(entry, &spec, &mut state)?;
                        Ok(state.end()?)
                    },
                )?
            }
            StateAfter::Replayed { image, .. } => {
                let mut upload = Upload::open(&*self.context.snapshots, *image, &spec)?;
                next_state
                    .replace_host_state(index, upload.read_session_section(schema.is_some())?.1);
                check_links(&next_state, schema)?;
                // Replacing the timers also removed the host's timers, so set them again.
                next_state.begin(entry, schema);
                let rows = upload.rows(&*self.context.machines, &spec)?;
                let max_bytes = spec.limits.snapshot_bytes;
                self.write_logical(
                    &header,
                    (&next_state, rows),
                    RestartCause::Restore,
                    |_, file| upload.copy_state(max_bytes, file),
                )?
            }
        };
        self.begin_from_logical(&header, file, next_state)
    }
}
