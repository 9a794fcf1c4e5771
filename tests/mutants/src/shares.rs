//! Tenants on one node, on a simulated clock: their quotas, and their shares of a node that is busy.

use std::collections::VecDeque;
use std::time::Duration;

use coracle_contract::Digest;
use coracle_driver::directory::{DirectoryCommand, DirectoryState, Quota};
use coracle_driver::shares::{BURST_SECONDS, BUSY_LOG_BYTES, Claim, Load, Shares, Verdict, Work};
use coracle_proto::{GroupId, Instant};

use crate::access::{Random, fsm, quotas, upload};
use crate::scenario::Outcome;

const TICK: Duration = Duration::from_millis(5);
const SECOND: Duration = Duration::from_secs(1);

/// The ticks in a run, and in a phase during which the load and the tenants' behaviour are constant.
const TICKS: u32 = 12_000;
const PHASE_TICKS: u32 = 600;

/// The maximum time that work may wait for its share.
const CLAIM_TIMEOUT: Duration = Duration::from_millis(300);

/// The fuel that a busy node consumes per tick.
const FUEL_PER_TICK: u64 = 5_000_000;
const BYTES_PER_TICK: u64 = 500_000;

/// The maximum ratio between a tenant's usage of a busy node and its fair share.
const MAX_UNFAIRNESS: f64 = 1.25;

/// What a tenant may use, and what it sends.
#[derive(Debug, Clone, Copy)]
struct Plan {
    weight: u64,
    /// Commands per second.
    rate: u64,
    /// Commands per batch.
    batch: u64,
    /// The ticks for which a batch keeps the node busy.
    cost: u64,
}

/// A tenant and the checker's model of it.
struct Tenant {
    plan: Plan,
    group: GroupId,
    /// Bounds on the tokens missing from the tenant's bucket. Work that waits long is charged again on completion.
    lacks: (f64, f64),
    began: Instant,
    waiting: Vec<(Claim, Work, Instant)>,
    /// The completion time of each running batch.
    running: VecDeque<Instant>,
}

/// Three unequal tenants.
pub(crate) fn story() -> Outcome {
    let plan = |weight, rate, batch, cost| Plan {
        weight,
        rate,
        batch,
        cost,
    };
    let plans = [plan(1, 200, 8, 4), plan(4, 20, 2, 1), plan(2, 50, 4, 2)];
    play(&plans, &mut Random(1))
}

/// Random tenants.
pub(crate) fn run(seed: u64) -> Outcome {
    let mut random = Random(seed);
    let plans = (0..2 + random.below(3)).map(|_| Plan {
        weight: 1 + random.below(4),
        rate: 10 + random.below(200),
        batch: 2 + random.below(8),
        cost: 1 + random.below(4),
    });
    play(&plans.collect::<Vec<_>>(), &mut random)
}

fn play(plans: &[Plan], random: &mut Random) -> Outcome {
    changing_load(plans, random)?;
    [false, true]
        .into_iter()
        .try_for_each(|of_log| saturation(plans, of_log, random))
}

/// A directory in which each tenant has one fsm, and their groups.
fn directory(plans: &[Plan], has_rates: bool) -> Result<(DirectoryState, Vec<GroupId>), String> {
    let token = Digest([1; 32]);
    let mut commands = vec![DirectoryCommand::FoundAccess { token }, upload(1, None)];
    for (number, plan) in plans.iter().enumerate() {
        let all = [
            (Quota::Weight, plan.weight),
            (Quota::CommandsPerSecond, plan.rate),
        ];
        let its = &all[..1 + usize::from(has_rates)];
        commands.push(quotas(&format!("t{number}"), its));
        commands.push(fsm(&format!("t{number}/kv"), 1));
    }
    let mut directory = DirectoryState::default();
    for (index, command) in (1..).zip(commands) {
        let applied = directory.apply(index, 0, command);
        applied.map_err(|refusal| refusal.to_string())?;
    }
    let groups = directory.fsms.values().map(|fsm| fsm.group).collect();
    Ok((directory, groups))
}

/// Tenants send and pause, the node is busy and idle, and every answer is judged.
fn changing_load(plans: &[Plan], random: &mut Random) -> Outcome {
    let (directory, groups) = directory(plans, true)?;
    let tenants = plans.iter().zip(groups).map(|(&plan, group)| Tenant {
        plan,
        group,
        lacks: (0.0, 0.0),
        began: Instant(0),
        waiting: Vec::new(),
        running: VecDeque::new(),
    });
    let mut tenants: Vec<Tenant> = tenants.collect();
    let (mut shares, mut load, mut pausing) = (Shares::default(), Load::default(), 0);
    for tick in 0..TICKS {
        let now = Instant(0) + TICK * tick;
        if tick % PHASE_TICKS == 0 {
            load.processors_busy = random.below(2) == 0;
            load.log_backlog = BUSY_LOG_BYTES * random.below(2) as usize;
        }
        if tick % (5 * PHASE_TICKS) == 0 {
            pausing = (pausing + 1) % tenants.len();
        }
        for (number, tenant) in tenants.iter_mut().enumerate() {
            tenant.finish(&mut shares, now, &directory, random);
            if number != pausing {
                tenant.send(&mut shares, now, &directory, random)?;
            }
            tenant.poll(&mut shares, now, &directory, load)?;
        }
    }
    Ok(())
}

impl Tenant {
    fn finish(
        &mut self,
        shares: &mut Shares,
        now: Instant,
        directory: &DirectoryState,
        random: &mut Random,
    ) {
        let refill = self.plan.rate as f64 * TICK.as_secs_f64();
        let left = |lacks: f64| (lacks - refill).max(0.0);
        self.lacks = (left(self.lacks.0), left(self.lacks.1));
        while self.running.pop_front_if(|done| *done <= now).is_some() {
            let used = (self.plan.batch, self.plan.cost * FUEL_PER_TICK);
            shares.charge(now, directory, self.group, used);
            self.lacks.1 += self.plan.batch as f64;
            if random.below(50) == 0 {
                // Its fsm leaves this node, and comes back.
                shares.forget(self.group);
            }
        }
    }

    fn send(
        &mut self,
        shares: &mut Shares,
        now: Instant,
        directory: &DirectoryState,
        random: &mut Random,
    ) -> Outcome {
        let bytes = (self.plan.cost * BYTES_PER_TICK) as usize;
        let work = Work {
            group: self.group,
            count: self.plan.batch as usize,
            log_bytes: (random.below(3) > 0).then_some(bytes),
        };
        let capacity = self.plan.rate as f64 * BURST_SECONDS;
        match shares.claim(now, directory, work, CLAIM_TIMEOUT) {
            Ok(_) if self.lacks.0 > capacity + 1.0 => {
                Err("a tenant gets more than its quota".into())
            }
            Err(_) if self.lacks.1 < capacity - 1.0 => {
                Err("a tenant is refused that has tokens left".into())
            }
            Ok(claim) => {
                let count = work.count as f64;
                self.lacks = (self.lacks.0 + count, self.lacks.1 + count);
                self.waiting.push((claim, work, now + CLAIM_TIMEOUT));
                Ok(())
            }
            Err(_) => Ok(()),
        }
    }

    fn poll(
        &mut self,
        shares: &mut Shares,
        now: Instant,
        directory: &DirectoryState,
        load: Load,
    ) -> Outcome {
        for (claim, work, deadline) in std::mem::take(&mut self.waiting) {
            let is_busy = load.processors_busy || work.log_bytes.is_some() && load.log_backlog > 0;
            match shares.poll(now, directory, &claim, load) {
                Verdict::Begin => {
                    self.began = now;
                    self.running.push_back(now + TICK * 20);
                }
                _ if !is_busy => return Err("work is held up by something that has room".into()),
                _ if now.since(self.began) > SECOND => return Err("a tenant is shut out".into()),
                Verdict::Wait(pause) if now + pause > deadline => {
                    return Err("work waits beyond its time".into());
                }
                Verdict::Wait(_) => self.waiting.push((claim, work, deadline)),
                Verdict::Busy => {}
            }
        }
        Ok(())
    }
}

/// All tenants want all of the processors, or of the log. Whenever the node is free, they ask in a random order.
fn saturation(plans: &[Plan], of_log: bool, random: &mut Random) -> Outcome {
    let (directory, groups) = directory(plans, false)?;
    let load = Load {
        processors_busy: !of_log,
        log_backlog: if of_log { BUSY_LOG_BYTES } else { 0 },
    };
    let (mut shares, mut ticks, mut got) = (Shares::default(), 0, vec![0; plans.len()]);
    while ticks < u64::from(TICKS) {
        let (now, first) = (
            Instant(0) + TICK * ticks as u32,
            random.below(plans.len() as u64) as usize,
        );
        let mut order = (0..plans.len()).map(|offset| (first + offset) % plans.len());
        let next = order.find(|&candidate| {
            let work = Work {
                group: groups[candidate],
                count: 1,
                log_bytes: of_log.then_some((plans[candidate].cost * BYTES_PER_TICK) as usize),
            };
            let claim = shares.claim(now, &directory, work, CLAIM_TIMEOUT);
            claim.is_ok_and(|claim| shares.poll(now, &directory, &claim, load) == Verdict::Begin)
        });
        let next = next.ok_or("all wait, and the node is idle")?;
        let cost = plans[next].cost;
        shares.charge(now, &directory, groups[next], (1, cost * FUEL_PER_TICK));
        got[next] += cost;
        ticks += cost;
    }
    let weights: u64 = plans.iter().map(|plan| plan.weight).sum();
    for (plan, got) in plans.iter().zip(got) {
        let times = (got * weights) as f64 / (ticks * plan.weight) as f64;
        if times > MAX_UNFAIRNESS {
            return Err(format!("a tenant gets {times:.2} times its share"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #[test]
    fn quotas_and_shares_hold_for_random_tenants() {
        for seed in 0..10 {
            assert_eq!(super::run(seed), Ok(()), "seed {seed}");
        }
    }
}
