//! Reads a cluster at rest, and checks it against what the operators were told.

use coracle_client::{Client, ClientError, Fsm, LinkState, QueryOptions};
use serde::Deserialize;

use super::task::{Ending, Task};
use super::{ARCHIVE, BACKUPS, BRANCHES, MONEY, NEXT, REPORTS};

/// What the operators' commands can change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Audit {
    marks: u64,
    has_link: bool,
    has_archive: bool,
}

const BEFORE_ROUND: Audit = Audit {
    marks: BACKUPS,
    has_link: true,
    has_archive: true,
};

#[derive(Debug, Deserialize)]
pub(super) struct Books {
    pub(super) marks: u64,
    total: u64,
}

pub(super) async fn read_books(branch: &Fsm) -> Result<Books, String> {
    let books = branch.query("books", (), QueryOptions::default()).await;
    Ok(books.map_err(|error| error.to_string())?.value)
}

impl Audit {
    /// Fails while anything is in progress, held or half done.
    pub(super) async fn read(client: &Client) -> Result<Self, String> {
        let describe = |error: ClientError| error.to_string();
        let operations = client.operations().await.map_err(describe)?.operations;
        if let Some(active) = operations.iter().find(|operation| operation.active) {
            return Err(format!("an operation is in progress: {active:?}"));
        }
        let status = client.status().await.map_err(describe)?;
        let has_archive = status.fsms.iter().any(|fsm| fsm.name == ARCHIVE);
        let (mut books, mut has_link) = (Vec::new(), true);
        for branch in BRANCHES {
            let links = client.links(branch).await.map_err(describe)?;
            let is_idle = links
                .outgoing
                .iter()
                .all(|link| link.state == LinkState::Open && link.backlog == 0);
            if !is_idle || links.link(REPORTS).is_some() != has_archive {
                return Err(format!("a link is held, busy or half removed: {links:?}"));
            }
            has_link &= links.link(NEXT).is_some();
            books.push(read_books(&client.fsm(branch)).await?);
        }
        if books[0].marks != books[1].marks || books[0].total + books[1].total != 2 * MONEY {
            return Err(format!("the branches disagree: {books:?}"));
        }
        Ok(Self {
            marks: books[0].marks,
            has_link,
            has_archive,
        })
    }

    /// Checks that the commands explain the cluster in one order or the other.
    pub(super) fn check(self, results: &[(Task, Ending)]) -> Result<(), String> {
        let forward = results.iter().fold(vec![BEFORE_ROUND], successors);
        let backward = results.iter().rfold(vec![BEFORE_ROUND], successors);
        match forward.contains(&self) || backward.contains(&self) {
            true => Ok(()),
            false => Err(format!("no order of {results:?} leads to {self:?}")),
        }
    }

    fn after(self, task: Task) -> Self {
        match task {
            Task::Restore(marks) => Self {
                marks,
                ..BEFORE_ROUND
            },
            Task::Unlink => Self {
                has_link: false,
                ..self
            },
            Task::Remove => Self {
                has_archive: false,
                ..self
            },
            Task::BackUp(_) => self,
        }
    }
}

fn successors(before: Vec<Audit>, (task, ending): &(Task, Ending)) -> Vec<Audit> {
    let after = before.iter().map(|audit| audit.after(*task)).collect();
    match ending {
        Ending::Applied => after,
        Ending::NotApplied => before,
        Ending::Unknown => [before, after].concat(),
    }
}

#[cfg(test)]
mod tests {
    use super::Ending::{Applied, NotApplied, Unknown};
    use super::*;

    #[test]
    fn only_a_serial_order_of_the_commands_passes() {
        let audit = Audit {
            marks: 0,
            has_link: false,
            has_archive: true,
        };
        let passes = |audit: Audit, unlink, restore| {
            audit
                .check(&[(Task::Unlink, unlink), (Task::Restore(0), restore)])
                .is_ok()
        };
        assert!(passes(audit, Applied, Unknown));
        assert!(passes(BEFORE_ROUND, Unknown, NotApplied));
        assert!(!passes(audit, NotApplied, Applied));
        assert!(!passes(audit, Applied, NotApplied));
        assert!(!passes(BEFORE_ROUND, Unknown, Applied));
    }
}
