use super::*;
use crate::directory::Quotas;

const START: Instant = Instant(0);

fn quotas(quota: Quota, most: u64) -> Quotas {
    Quotas::from([(quota, most)])
}

/// Returns the number of admitted commands for a tenant that submits a thousand per second, each using the given fuel.
fn gets(quotas: &Quotas, seconds: u32, fuel: u64) -> u64 {
    let mut account = Account::default();
    for tick in 0..seconds * 1000 {
        account.advance(START + Duration::from_millis(1) * tick, Some(quotas));
        if account.excess("shop", quotas).is_none() {
            account.charge(1, fuel);
        }
    }
    account.totals().commands
}

#[test]
fn who_was_idle_may_begin_with_more_and_gets_no_more_than_the_quota_in_the_end() {
    let quotas = quotas(Quota::CommandsPerSecond, 100);
    assert_eq!(gets(&quotas, 1, 0), 1000);
    assert!((11_990..=12_010).contains(&gets(&quotas, 110, 0)));
}

#[test]
fn what_is_used_at_once_is_paid_back_however_much_it_is() {
    let quotas = quotas(Quota::FuelPerSecond, 1_000_000);
    let mut account = Account::default();
    for _ in 0..18 {
        // All commands were admitted before the first was charged.
        account.charge(1, 100_000_000);
    }
    let retry_after = |seconds| {
        let mut later = account;
        later.advance(START + Duration::from_secs(seconds), Some(&quotas));
        later
            .excess("shop", &quotas)
            .map(|error| error.retry_seconds)
    };
    assert_eq!(retry_after(0), Some(60));
    assert_eq!(retry_after(1780), Some(10));
    assert_eq!(retry_after(1791), None);
}

#[test]
fn a_busy_node_is_shared_by_weight() {
    let mut directory = DirectoryState::default();
    for (tenant, weight) in [("large", 3), ("small", 1), ("idle", 9)] {
        let quotas = quotas(Quota::Weight, weight);
        directory.tenants.insert(tenant.into(), quotas);
    }
    let mut shares = Shares::default();
    for tenant in ["large", "small"] {
        let exceeds_share = shares.exceeds_share(START, &directory, tenant, Resource::Log);
        assert!(!exceeds_share, "{tenant}");
    }
    // Both tenants have unlimited demand. Each millisecond goes to a tenant that is within its share.
    for tick in 0..100_000 {
        let now = START + Duration::from_millis(1) * tick;
        let mut wants = ["small", "large"];
        wants.rotate_left(tick as usize % 2);
        let next = wants
            .into_iter()
            .find(|tenant| !shares.exceeds_share(now, &directory, tenant, Resource::Processors));
        let next = next.expect("not both are ahead");
        shares.account(now, &directory, next).charge(1, 1_000_000);
    }
    let fuel = |tenant| shares.accounts[tenant].totals().fuel as f64;
    let share = fuel("large") / fuel("small");
    assert!((2.5..=3.5).contains(&share), "{share}");
}

#[test]
fn commands_that_cost_more_fuel_are_fewer() {
    let quotas = quotas(Quota::FuelPerSecond, 1_000_000);
    let (cheap, dear) = (gets(&quotas, 190, 10_000), gets(&quotas, 190, 1_000_000));
    assert!((19_990..=20_010).contains(&cheap), "{cheap}");
    assert!((199..=201).contains(&dear), "{dear}");
}

#[test]
fn a_quota_of_nothing_lets_nobody_begin() {
    let nothing = quotas(Quota::CommandsPerSecond, 0);
    let excess = Account::default().excess("shop", &nothing);
    assert_eq!(excess.map(|error| error.retry_seconds), Some(60));
}

#[test]
fn nobody_is_rid_of_what_he_owes_by_removing_his_fsms() {
    let mut directory = DirectoryState::default();
    let quotas = quotas(Quota::CommandsPerSecond, 1);
    directory.tenants.insert("shop".into(), quotas);
    let (mut shares, group) = (Shares::default(), GroupId(7));
    shares.owners.insert(group, "shop".into());
    shares.charge(START, &directory, group, (1000, 0));
    shares.forget(group);
    assert!(shares.check(START, &directory, "shop").is_err());
}

#[test]
fn nobody_pays_for_what_an_fsm_of_a_removed_tenant_still_does() {
    let (mut shares, group) = (Shares::default(), GroupId(7));
    shares.owners.insert(group, "shop".into());
    shares.forget_tenant("shop");
    shares.charge(START, &DirectoryState::default(), group, (1, 1000));
    assert_eq!(shares.totals().count(), 0);
}

#[test]
fn what_was_let_in_counts_before_it_is_done_and_only_once() {
    let quotas = quotas(Quota::CommandsPerSecond, 100);
    let mut account = Account::default();
    account.reserve(900);
    account.charge(900, 0);
    assert_eq!(account.excess("shop", &quotas), None);
    account.reserve(150);
    assert!(account.excess("shop", &quotas).is_some());
    account.advance(START + Duration::from_secs(1), Some(&quotas));
    assert_eq!(account.excess("shop", &quotas), None);
}
