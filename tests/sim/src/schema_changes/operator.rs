//! The entries that change the plugin or the limits, and the outcomes that the model allows for them.

use std::time::Duration;

use coracle_contract::migration::Operation;
use coracle_contract::{FailureClass, Limits, MachineSpec};
use coracle_doubles::kv::declared::Variant;
use coracle_driver::migration::{MigrationEntry, Next, Pacer};
use coracle_driver::payload::Body;
use coracle_driver::rollback::{Rollback, StateAfter};
use coracle_driver::task::Outcome;

use super::World;
use super::model::{Cause, Model};
use crate::invariants::{Check, violated};

impl World {
    pub(super) fn spec(&self, variant: Variant) -> MachineSpec {
        MachineSpec {
            plugin: variant.plugin(),
            config: ["declared", "methods", "rows"]
                .map(|name| (name.into(), String::new()))
                .into(),
            limits: self.limits,
            ..crate::spec()
        }
    }

    pub(super) fn begin(&mut self, target: Variant, is_rollback: bool) {
        if target == self.model.variant {
            return;
        }
        let (plugin, dropped, request) = (target.plugin(), Vec::new(), Vec::new());
        self.migration(MigrationEntry::Begin {
            plugin,
            is_rollback,
            dropped,
            request,
        });
        self.pending = self.pending.or(Some(self.last()));
        // Operations of earlier releases lack this entry, so cover both kinds.
        if let Some(id) = self.pending.filter(|id| id % 2 == 0) {
            self.migration(MigrationEntry::TrackInputs { id });
        }
        self.pacer = Pacer::default();
    }

    pub(super) fn migration(&mut self, entry: MigrationEntry) -> Option<Outcome> {
        self.host(&Body::Migration(entry))
    }

    pub(super) fn cancel(&mut self, id: u64) {
        let reason = "cancelled".to_owned();
        self.migration(MigrationEntry::Abort { id, reason });
        self.pending.take_if(|pending| *pending == id);
    }

    pub(super) fn convert(&mut self, operation: &Operation, rows: u32) -> Check {
        let Operation { id, plugin, .. } = *operation;
        let outcome = self.migration(MigrationEntry::Step { id, plugin, rows });
        if outcome == Some(Outcome::Done) {
            return Ok(());
        }
        self.pending = None;
        self.check_failure(outcome.as_ref(), self.after(operation).err())
    }

    pub(super) fn pace(&mut self, operation: &Operation, millis: u64) -> Check {
        let Next::Step { rows, .. } = self.pacer.next() else {
            self.seen.insert("paced switches");
            return self.switch(operation);
        };
        self.convert(operation, rows)?;
        let status = self.status();
        self.pacer.stepped(Duration::from_millis(millis), &status);
        Ok(())
    }

    fn after(&self, operation: &Operation) -> Result<Model, &'static str> {
        let cause = if operation.is_rollback {
            Cause::Rollback
        } else {
            Cause::Upgrade
        };
        self.model.changed(Variant::of(operation.plugin), cause)
    }

    /// An operation stays pending after a failed switch, so that later steps can repair the rows and try again.
    pub(super) fn switch(&mut self, operation: &Operation) -> Check {
        let (plugin, target) = (operation.plugin, Variant::of(operation.plugin));
        if !operation.is_rollback {
            let what = if target.is_legacy {
                "upgrades to legacy plugins"
            } else {
                "online upgrades"
            };
            return self.replace(
                &Body::Activate(self.spec(target)),
                self.after(operation),
                what,
            );
        }
        let entry = |drops_timers| {
            let dropped = Vec::new();
            let state = StateAfter::Present {
                dropped,
                drops_timers,
            };
            Body::Rollback(Rollback { plugin, state })
        };
        let what = match self.status().retained_for == Some(plugin) {
            true => "rollbacks to retained tables",
            false => "code rollbacks",
        };
        // Until the operator accepts losses, a rollback drops no field, like a restore.
        self.replace(
            &entry(false),
            self.model.changed(target, Cause::Restore),
            what,
        )?;
        match self.pending {
            Some(_) => self.replace(
                &entry(true),
                self.after(operation),
                "rollbacks that drop a field",
            ),
            None => Ok(()),
        }
    }

    pub(super) fn activate(&mut self, target: Variant) -> Check {
        // The host fills the indexes of a legacy plugin only after `Begin`.
        if target.is_legacy || target == self.model.variant {
            return Ok(());
        }
        let expected = self.model.changed(target, Cause::Upgrade);
        self.replace(
            &Body::Activate(self.spec(target)),
            expected,
            "blocking upgrades",
        )
    }

    pub(super) fn set_limit(&mut self, room: Option<u64>) -> Check {
        let bytes = self.reference.rows()?.bytes();
        self.limits.store_bytes = room.map_or(Limits::default().store_bytes, |room| bytes + room);
        self.succeed(&Body::Activate(self.spec(self.model.variant)))
    }

    pub(super) fn back_up(&mut self) -> Check {
        self.succeed(&Body::Export)?;
        let snapshot = self
            .reference
            .snapshot
            .as_ref()
            .expect("invariant: the export has succeeded");
        let image = self
            .files
            .export(&snapshot.digest)
            .expect("invariant: these files have no faults");
        let mut model = self.model.clone();
        model.retained = Default::default();
        self.backup = Some((image, model));
        self.seen
            .extend(self.pending.map(|_| "backups during a backfill"));
        Ok(())
    }

    pub(super) fn restore(&mut self, is_replay: bool) -> Check {
        let running = self.model.variant;
        match self.backup.clone() {
            Some((image, saved)) if is_replay => {
                let (plugin, after) = (saved.variant.plugin(), self.last());
                let state = StateAfter::Replayed { image, after };
                self.replace(
                    &Body::Rollback(Rollback { plugin, state }),
                    Ok(saved),
                    "rollbacks by replay",
                )
            }
            Some((image, saved)) => {
                let expected = saved.changed(running, Cause::Restore);
                self.replace(
                    &Body::Restore {
                        image,
                        fresh: false,
                        fills_indexes: running.is_legacy,
                    },
                    expected,
                    if running.is_legacy {
                        "restores into legacy plugins"
                    } else {
                        "restores"
                    },
                )
            }
            None => Ok(()),
        }
    }

    /// Commits an entry that starts a plugin. It must succeed exactly if the model expects that.
    fn replace(
        &mut self,
        entry: &Body,
        expected: Result<Model, &'static str>,
        what: &'static str,
    ) -> Check {
        match (self.host(entry), expected) {
            (Some(Outcome::Done), Ok(model)) => {
                self.previous = std::mem::replace(&mut self.model, model).variant;
                self.pending = None;
                self.seen.insert(what);
                Ok(())
            }
            (Some(Outcome::Done), Err(reason)) => violated("invalid schema changes fail", reason),
            (outcome, expected) => self.check_failure(outcome.as_ref(), expected.err()),
        }
    }

    fn check_failure(
        &mut self,
        outcome: Option<&Outcome>,
        expected: Option<&'static str>,
    ) -> Check {
        let reason = match (outcome, expected) {
            (Some(Outcome::HostEntryFailed { class: None, .. }), Some(reason)) => reason,
            (
                Some(Outcome::HostEntryFailed {
                    class: Some(FailureClass::Memory),
                    ..
                }),
                _,
            ) if self.is_limited() => "lack of space",
            _ => return violated("valid schema changes succeed", format!("{outcome:?}")),
        };
        self.seen.insert(reason);
        Ok(())
    }

    pub(super) fn is_limited(&self) -> bool {
        self.limits != Limits::default()
    }
}
