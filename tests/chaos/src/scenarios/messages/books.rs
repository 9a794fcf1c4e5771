//! Accounts for the money of all branches, from their states and their links.

use coracle_client::{Client, QueryOptions};
use serde_json::Value;

use super::{BILLING, BRANCHES, MONEY, NEXT};

/// Sums over the branches. They are read one after the other, so they add up only once nothing moves.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Books {
    balances: u64,
    pub(super) received: u64,
    pub(super) refunded: u64,
    /// Charges that the hook has taken.
    pub(super) spent: u64,
    /// Payments that were answered `unknown`.
    doubtful: u64,
    /// Transfers that were answered `ok`.
    confirmed: u64,
    /// Transfers that were answered neither `ok` nor `refused`.
    unsettled: u64,
    queued_charges: u64,
    pending_answers: u64,
}

impl Books {
    pub(super) async fn read(client: &Client) -> Result<Self, String> {
        let mut sums = Self::default();
        for branch in BRANCHES {
            let links = client
                .links(branch)
                .await
                .map_err(|error| error.to_string())?;
            let (next, billing) = links
                .link(NEXT)
                .zip(links.link(BILLING))
                .ok_or(format!("{links:?}"))?;
            let count = |outcome: &str| next.outcomes.get(outcome).copied().unwrap_or(0);
            sums.confirmed += count("ok");
            sums.unsettled += next.sent.abs_diff(count("ok") + count("refused"));
            sums.queued_charges += billing.backlog;
            sums.pending_answers += next.answers + billing.answers;
            let fsm = client.fsm(branch);
            let books = fsm
                .query::<Value>("books", (), QueryOptions::default())
                .await;
            let books = books.map_err(|error| error.to_string())?.value;
            let sum = |name: &str| books[name].as_u64().ok_or(format!("no {name} in {books}"));
            sums.balances += sum("total")?;
            sums.received += sum("received")?;
            sums.refunded += sum("refunded")?;
            sums.spent += sum("spent")?;
            sums.doubtful += sum("doubtful")?;
        }
        Ok(sums)
    }

    pub(super) fn check(&self) -> Result<(), String> {
        let sum =
            self.balances + self.spent + self.doubtful + self.queued_charges + self.pending_answers;
        self.holds(self.unsettled == 0, "each transfer is taken or refused")?;
        self.holds(
            self.received == self.confirmed,
            "each that is confirmed has arrived once",
        )?;
        self.holds(
            sum == MONEY * BRANCHES.len() as u64,
            "the money keeps its sum",
        )
    }

    /// Checks the final totals. `taken` is the number of distinct charges that the webhook server accepted.
    pub(super) fn check_end(&self, taken: u64) -> Result<(), String> {
        self.check()?;
        self.holds(
            self.queued_charges + self.pending_answers == 0,
            "nothing is left",
        )?;
        self.holds(self.spent == taken, &format!("{taken} are spent"))?;
        self.holds(
            self.received.min(self.refunded).min(taken) > 0,
            "money has gone each way",
        )
    }

    fn holds(&self, is_so: bool, rule: &str) -> Result<(), String> {
        is_so
            .then_some(())
            .ok_or_else(|| format!("it is not true that {rule}: {self:?}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn planted_faults_are_found() {
        let sound = Books {
            balances: 3 * MONEY - 2,
            received: 5,
            confirmed: 5,
            refunded: 1,
            spent: 2,
            ..Books::default()
        };
        assert_eq!(sound.check_end(2), Ok(()));
        let faults: [fn(&mut Books); 6] = [
            |books| books.balances += 1,
            |books| books.received += 1,
            |books| books.unsettled += 1,
            |books| books.refunded = 0,
            |books| (books.balances, books.spent) = (books.balances + 1, 1),
            |books| (books.balances, books.pending_answers) = (books.balances - 1, 1),
        ];
        for plant in faults {
            let mut books = sound;
            plant(&mut books);
            assert!(books.check_end(2).is_err(), "{books:?}");
        }
    }
}
