//! Keeps the rows of an fsm at one log index, so that all pages of an export are consistent.
//!
//! A view shares the fsm's files and recent writes. Neither can be freed while the view exists, so views are limited in
//! number and lifetime.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use coracle_contract::rows::Rows;
use coracle_driver::directory::tenant_of;
use coracle_proto::{GroupId, Index};
use tokio::task::spawn_blocking;
use tokio::time::{Duration, Instant, sleep};

use super::error::InspectionError;
use crate::server::cluster::ClusterView;
use crate::server::storage::fill_random;

const MAX_NODE_VIEWS: usize = 32;
const MAX_TENANT_VIEWS: usize = 4;
const VIEW_IDLE_TIMEOUT: Duration = Duration::from_secs(5 * 60);
const MAX_VIEW_AGE: Duration = Duration::from_secs(12 * 60 * 60);

/// The idle time after which a tenant at its limit may replace a view. Clients abandon views without notice.
const REPLACEABLE_AFTER: Duration = Duration::from_secs(15);

/// How long a view outlives its last page, in case the client has to request that page again.
const FINISHED_TIMEOUT: Duration = Duration::from_secs(15);

const EXPIRY_INTERVAL: Duration = Duration::from_secs(2);

/// The rows of an fsm at one log index.
#[derive(Debug, Clone)]
pub(super) struct View {
    pub(super) group: GroupId,
    pub(super) index: Index,
    pub(super) rows: Rows,
}

#[derive(Debug)]
struct Entry {
    view: View,
    tenant: String,
    opened: Instant,
    used: Instant,
    is_finished: bool,
}

impl Entry {
    fn has_expired(&self, now: Instant) -> bool {
        let timeout = match self.is_finished {
            true => FINISHED_TIMEOUT,
            false => VIEW_IDLE_TIMEOUT,
        };
        now - self.used >= timeout || now - self.opened >= MAX_VIEW_AGE
    }

    fn is_replaceable(&self, now: Instant) -> bool {
        self.is_finished || now - self.used >= REPLACEABLE_AFTER
    }
}

/// The views of this node, by id.
#[derive(Debug, Default)]
pub(super) struct Views(Mutex<BTreeMap<u64, Entry>>);

impl Views {
    /// Keeps a view until it expires or its fsm is removed, and returns its id.
    pub(super) fn open(
        self: &Arc<Self>,
        cluster: &Arc<ClusterView>,
        view: View,
    ) -> Result<u64, InspectionError> {
        // Use a random id. A counter would restart with the node, so a client's old id could select a different view.
        let mut random = [0; size_of::<u64>()];
        fill_random(&mut random).map_err(InspectionError::NoRandomness)?;
        let (id, group) = (u64::from_le_bytes(random), view.group);
        let fsm = cluster
            .events
            .fsm_name(group)
            .ok_or(InspectionError::NotRunning)?;
        let _replaced = self.insert(id, tenant_of(&fsm), view, Instant::now())?;
        let (views, cluster) = (Arc::downgrade(self), Arc::downgrade(cluster));
        tokio::spawn(async move {
            loop {
                sleep(EXPIRY_INTERVAL).await;
                let Some((views, cluster)) = views.upgrade().zip(cluster.upgrade()) else {
                    return;
                };
                if !views.is_open(id, Instant::now()) || cluster.events.fsm_name(group).is_none() {
                    let entry = views.entries().remove(&id);
                    // Drop on a blocking thread, because dropping the last copy of the rows deletes files.
                    spawn_blocking(move || drop(entry));
                    return;
                }
            }
        });
        Ok(id)
    }

    /// Inserts a view. Returns any evicted entry, so that the caller can drop it outside the lock.
    fn insert(
        &self,
        id: u64,
        tenant: &str,
        view: View,
        now: Instant,
    ) -> Result<Option<Entry>, InspectionError> {
        let mut entries = self.entries();
        let own = entries.iter().filter(|(_, entry)| entry.tenant == tenant);
        let mut replaced = None;
        // The second half of the node's views is reserved for tenants that have none.
        let allowed = match entries.len() {
            MAX_NODE_VIEWS.. => 0,
            open if open >= MAX_NODE_VIEWS / 2 => 1,
            _ => MAX_TENANT_VIEWS,
        };
        if own.clone().count() >= allowed {
            let (&unused, _) = own
                .filter(|(_, entry)| entry.is_replaceable(now))
                .min_by_key(|(_, entry)| (!entry.is_finished, entry.used))
                .ok_or(InspectionError::TooManyViews)?;
            replaced = entries.remove(&unused);
        }
        let entry = Entry {
            view,
            tenant: tenant.to_owned(),
            opened: now,
            used: now,
            is_finished: false,
        };
        entries.insert(id, entry);
        Ok(replaced)
    }

    /// Returns a view of `group`, which is the fsm that the caller is authorized for.
    pub(super) fn get(
        &self,
        group: GroupId,
        id: u64,
        now: Instant,
    ) -> Result<View, InspectionError> {
        let mut entries = self.entries();
        let entry = entries
            .get_mut(&id)
            .filter(|entry| entry.view.group == group && !entry.has_expired(now))
            .ok_or(InspectionError::ViewExpired)?;
        (entry.used, entry.is_finished) = (now, false);
        Ok(entry.view.clone())
    }

    /// Notes that the last page of a view has been read.
    pub(super) fn finish(&self, id: u64) {
        if let Some(entry) = self.entries().get_mut(&id) {
            entry.is_finished = true;
        }
    }

    fn is_open(&self, id: u64, now: Instant) -> bool {
        self.entries()
            .get(&id)
            .is_some_and(|entry| !entry.has_expired(now))
    }

    fn entries(&self) -> MutexGuard<'_, BTreeMap<u64, Entry>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROUP: GroupId = GroupId(7);

    fn opens(views: &Views, id: u64, tenant: &str, now: Instant) -> bool {
        let view = View {
            group: GROUP,
            index: 1,
            rows: Rows::default(),
        };
        views.insert(id, tenant, view, now).is_ok()
    }

    #[test]
    fn a_view_expires_when_it_is_idle_finished_or_old() {
        let (views, start) = (Views::default(), Instant::now());
        assert!((0..3).all(|id| opens(&views, id, "shop", start)));
        views.finish(1);
        assert_eq!(
            [0, 1].map(|id| views.is_open(id, start + FINISHED_TIMEOUT)),
            [true, false]
        );
        assert!(!views.is_open(0, start + VIEW_IDLE_TIMEOUT));
        let mut ages = (0..1000).map(|step| VIEW_IDLE_TIMEOUT / 2 * step);
        assert_eq!(
            ages.find(|age| views.get(GROUP, 2, start + *age).is_err()),
            Some(MAX_VIEW_AGE)
        );
    }

    #[test]
    fn a_tenant_replaces_only_its_own_unused_views() {
        let (views, start) = (Views::default(), Instant::now());
        assert!(opens(&views, 0, "bank", start));
        assert!((1..=4).all(|id| opens(&views, id, "shop", start)));
        assert!(!opens(&views, 5, "shop", start));
        views.finish(3);
        let later = start + REPLACEABLE_AFTER;
        views.get(GROUP, 1, later).unwrap();
        assert!(opens(&views, 5, "shop", start) && opens(&views, 6, "shop", later));
        assert_eq!(
            Vec::from_iter(views.entries().keys().copied()),
            [0, 1, 4, 5, 6]
        );
    }

    #[test]
    fn busy_tenants_leave_views_for_others() {
        let (views, now) = (Views::default(), Instant::now());
        let opened = (0..21).map(|tenant| {
            (0..9)
                .filter(|id| opens(&views, tenant * 9 + id, &tenant.to_string(), now))
                .count()
        });
        assert_eq!(
            Vec::from_iter(opened),
            [&[4; 4][..], &[1; 16], &[0]].concat()
        );
    }
}
