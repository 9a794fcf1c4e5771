//! Tests of linking and unlinking, and their golden bytes.

use std::time::Duration;

use coracle_golden::check;
use coracle_proto::GroupId;

use super::hook::SECRET_OVERLAP;
use super::tests::{PLUGIN, create, register};
use super::{DirectoryCommand as C, *};
use crate::features::Feature;
use crate::links::{
    DEFAULT_QUEUE_BYTES, DEFAULT_RETRY_NOT_FOUND, LinkEntry, MAX_INCOMING_LINKS,
    MAX_OUTGOING_LINKS, MAX_QUEUE_BYTES, MIN_QUEUE_BYTES, Receiver, Resumption,
};
use crate::payload::Body;
use crate::recovery::link_holds;

const BANK: GroupId = GroupId(3);
const SAVINGS: GroupId = GroupId(4);
const FOREIGN: GroupId = GroupId(5);

/// The index and the time of every later entry.
const NOW: u64 = 100;

fn shop(quotas: &[(Quota, u64)]) -> C {
    let (name, quotas) = ("shop".into(), quotas.iter().copied().collect());
    C::SetTenant { name, quotas }
}

fn state() -> DirectoryState {
    let mut state = DirectoryState::default();
    let fsms = ["shop/bank", "shop/savings", "foreign"].map(create);
    for (index, command) in (1..).zip([register(PLUGIN), shop(&[])].into_iter().chain(fsms)) {
        state.apply(index, 0, command).expect("is applied");
    }
    state
}

/// Applies a change, and checks that a refusal changes nothing and that a snapshot loses nothing.
fn apply(state: &mut DirectoryState, command: C) -> Result<Vec<u8>, Refusal> {
    let before = state.clone();
    let result = state.apply(NOW, NOW, command);
    assert!(result.is_ok() || *state == before);
    let read = DirectoryState::decode(&state.encode()).expect("a state");
    assert_eq!(read, *state);
    assert_eq!(read.usage("shop"), state.usage("shop"));
    assert_eq!(read.routes(SAVINGS), state.routes(SAVINGS));
    result
}

fn link(state: &mut DirectoryState, new: NewLink) -> Result<u64, Refusal> {
    let reply = apply(state, C::Links(LinkStep::Link(new)))?;
    Ok(u64::from_le_bytes(reply.try_into().expect("a generation")))
}

fn between(sender: GroupId, name: &str, receiver: GroupId) -> NewLink {
    NewLink::new(sender, name, LinkTarget::Fsm(receiver))
}

fn sized(name: &str, bytes: u64) -> NewLink {
    NewLink {
        queue_bytes: Some(bytes),
        is_open: true,
        ..between(BANK, name, SAVINGS)
    }
}

fn secret(byte: u8) -> HookSecret {
    let text = format!("whsec_{}", data_encoding::BASE64.encode(&[byte; 24]));
    text.parse().expect("a secret")
}

/// Builds a request for a webhook, which is ordered if `url` is given.
fn hook(url: Option<&str>, byte: u8) -> NewLink {
    let target = LinkTarget::Hook {
        url: url.map(|text| text.parse().expect("a URL")),
        secret: Some(secret(byte)),
        is_ordered: url.map(|_| true),
    };
    NewLink {
        is_open: true,
        ..NewLink::new(BANK, "pay", target)
    }
}

fn hosts(tenant: &str, count: usize) -> C {
    let hosts = (1..=count).map(|port| format!("a.test:{port}").parse().expect("a host"));
    C::Links(LinkStep::SetHookHosts {
        tenant: tenant.into(),
        hosts: hosts.collect(),
    })
}

#[test]
fn both_ends_know_a_link_by_names_within_the_tenant() {
    let mut state = state();
    assert_eq!(state.encode()[0], 3, "older releases read it");
    assert_eq!(link(&mut state, between(BANK, "to", SAVINGS)), Ok(NOW));
    assert_eq!(link(&mut state, between(BANK, "me", BANK)), Ok(NOW + 1));
    let routes = state.routes(BANK);
    assert_eq!((&*routes.fsm, routes.generation), ("bank", NOW + 1));
    assert_eq!(routes.outgoing["to"].receiver, Receiver::Fsm(SAVINGS));
    assert!(routes.incoming["bank"].contains("me"));
    assert!(state.routes(SAVINGS).incoming["bank"].contains("to"));
    assert!(state.linked_groups().eq([BANK, SAVINGS]));
}

#[test]
fn a_link_that_may_not_be_is_refused() {
    let mut state = state();
    link(&mut state, between(BANK, "pay", SAVINGS)).expect("is made");
    let incomplete = NewLink {
        sender: SAVINGS,
        ..hook(None, 1)
    };
    for (new, words) in [
        (between(BANK, "a b", SAVINGS), "invalid link name"),
        (between(BANK, "..", SAVINGS), "invalid link name"),
        (between(BANK, "to", FOREIGN), "within its tenant"),
        (between(BANK, "to", GroupId(9)), "no group 9"),
        (between(GroupId(9), "to", BANK), "no group 9"),
        (between(BANK, "pay", BANK), "different receiver"),
        (hook(Some("https://a.test"), 1), "different receiver"),
        (incomplete, "needs a URL"),
        (sized("to", MIN_QUEUE_BYTES - 1), "queue size"),
        (sized("to", MAX_QUEUE_BYTES + 1), "queue size"),
    ] {
        let refusal = link(&mut state, new).expect_err(words).to_string();
        assert!(refusal.contains(words), "{refusal}");
    }
}

#[test]
fn an_open_link_keeps_its_generation_unless_its_queue_changes() {
    let mut state = state();
    for (bytes, generation) in [(2000, NOW), (2000, NOW), (3000, NOW + 1)] {
        assert_eq!(link(&mut state, sized("to", bytes)), Ok(generation));
    }
    assert_eq!(link(&mut state, between(BANK, "to", SAVINGS)), Ok(NOW + 2));
    assert_eq!(state.routes(BANK).outgoing["to"].queue_bytes, 3000);
}

#[test]
fn a_late_repetition_gives_nothing_up_and_ends_nothing() {
    let mut state = state();
    let expected = link(&mut state, sized("to", 2000)).ok();
    let give_up = NewLink {
        resumption: Resumption::GiveUp,
        expected,
        ..sized("to", 2000)
    };
    let unlink = |expected| {
        C::Links(LinkStep::Unlink {
            sender: BANK,
            link: "to".into(),
            expected,
        })
    };
    assert_eq!(link(&mut state, give_up.clone()), Ok(NOW + 1));
    let late = Refusal::Link(LinkRefusal::OtherGeneration { link: "to".into() });
    assert_eq!(link(&mut state, give_up), Err(late.clone()));
    assert_eq!(apply(&mut state, unlink(expected)), Err(late));
    for _ in 0..2 {
        apply(&mut state, unlink(Some(NOW + 1))).expect("is gone");
        assert_eq!(state.linked_groups().count(), 0);
    }
    let joined = [BANK, SAVINGS, FOREIGN].map(|group| state.last_joined(group));
    assert_eq!(joined, [Some(NOW), Some(NOW), None]);
    assert_eq!(link(&mut state, sized("to", 2000)), Ok(NOW + 2));
}

#[test]
fn no_link_gets_a_generation_that_is_skipped() {
    let mut state = state();
    for through in [900, 500] {
        apply(&mut state, C::Links(LinkStep::SkipGenerations { through })).expect("is applied");
    }
    assert_eq!(link(&mut state, sized("to", 2000)), Ok(901));
}

#[test]
fn a_recovery_recreates_a_lost_hook_with_the_period_of_a_new_hook() {
    let mut state = state();
    link(&mut state, hook(Some("https://a.test/"), 77)).expect("is made");
    let period = |state: &DirectoryState| match link_holds(Some(state), BANK, None).remove(0) {
        Body::Link(LinkEntry::OpenHook {
            retry_not_found_ms, ..
        }) => Some(Duration::from_millis(retry_not_found_ms)),
        _ => None,
    };
    // Without the feature, a node may be unable to decode `OpenHook`.
    assert_eq!(period(&state), None);
    state.features.insert(Feature::Progress.name().into());
    assert_eq!(period(&state), Some(DEFAULT_RETRY_NOT_FOUND));
}

#[test]
fn a_replaced_secret_signs_for_a_day_and_none_is_printed() {
    let mut state = state();
    for new in [
        hook(Some("https://a.test/hidden"), 77),
        hook(None, 78),
        hook(None, 78),
    ] {
        let printed = format!("{new:?} {state:?}");
        assert!(!printed.contains("hidden") && !printed.contains("77, 77"));
        assert_eq!(link(&mut state, new), Ok(NOW));
    }
    let link = state.link(BANK, "pay").expect("is there");
    assert_eq!(link.route.receiver, Receiver::Hook { is_ordered: true });
    let (hook, end) = (link.hook.as_ref().expect("a hook"), NOW + SECRET_OVERLAP);
    assert_eq!(hook.url.secret_path(), "/hidden");
    assert!(hook.secrets(end - 1).eq(&[secret(78), secret(77)]));
    assert!(hook.secrets(end).eq(&[secret(78)]));
}

#[test]
fn a_courier_sees_each_change_of_url_or_secret() {
    let (mut state, mut last) = (state(), None);
    for (url, byte, is_other) in [
        ("https://a.test/x", 77, true),
        ("https://a.test/x", 77, false),
        ("https://a.test/y", 77, true),
        ("https://b.test/y", 77, true),
        ("https://b.test/y", 78, true),
    ] {
        assert_eq!(link(&mut state, hook(Some(url), byte)), Ok(NOW));
        let digest = state.routes(BANK).hooks["pay"];
        assert_eq!(last.replace(digest) != Some(digest), is_other, "{url}");
    }
}

/// Returns a state in which the webhook's secret was rotated from 77 to 78 at the given time.
fn rotated(time: u64) -> DirectoryState {
    let mut state = state();
    for new in [hook(Some("https://a.test/"), 77), hook(None, 78)] {
        let command = C::Links(LinkStep::Link(new));
        state.apply(NOW, time, command).expect("is applied");
    }
    state
}

fn secrets_at(state: &DirectoryState, time: u64) -> Vec<HookSecret> {
    let hook = state.link(BANK, "pay").and_then(|link| link.hook.as_ref());
    hook.expect("a hook").secrets(time).cloned().collect()
}

#[test]
fn a_replaced_secret_is_forgotten_at_the_first_change_after_its_day() {
    let restarted = DirectoryState::decode(&rotated(NOW).encode()).expect("a state");
    let end = NOW + SECRET_OVERLAP;
    for mut state in [rotated(NOW), restarted] {
        let is_stored =
            |state: &DirectoryState| state.encode().windows(24).any(|key| key == [77; 24]);
        state.apply(NOW, end - 1, shop(&[])).expect("is applied");
        state.apply(NOW, end, create("No")).expect_err("a bad name");
        assert!(is_stored(&state));
        state.apply(NOW, end, shop(&[])).expect("is applied");
        assert!(!is_stored(&state));
        assert_eq!(secrets_at(&state, NOW), [secret(78)]);
    }
}

#[test]
fn a_hook_that_goes_takes_its_replaced_secret_along() {
    let mut state = rotated(NOW);
    let name = "shop/bank".to_owned();
    apply(&mut state, C::RetireFsm { name }).expect("retires");
    state.apply(NOW, u64::MAX, shop(&[])).expect("is applied");
    assert!(!state.is_linked(BANK));
}

#[test]
fn a_replaced_secret_signs_for_a_day_at_most_after_a_rewind() {
    let (from, to) = (365 * SECRET_OVERLAP, NOW + 5);
    for (replaced, end) in [(from, to + SECRET_OVERLAP), (NOW, NOW + SECRET_OVERLAP)] {
        let mut state = rotated(replaced);
        apply(&mut state, C::RewindTokens { from, to }).expect("is applied");
        assert_eq!(secrets_at(&state, end - 1), [secret(78), secret(77)]);
        assert_eq!(secrets_at(&state, end), [secret(78)]);
    }
}

#[test]
fn the_old_secret_does_not_sign_for_another_server() {
    for (url, secrets) in [("https://a.test/new", 2), ("https://b.test/", 1)] {
        let mut state = state();
        link(&mut state, hook(Some("https://a.test/"), 77)).expect("is made");
        link(&mut state, hook(Some(url), 78)).expect("is changed");
        let changed = state.link(BANK, "pay").and_then(|link| link.hook.as_ref());
        assert_eq!(changed.expect("a hook").secrets(NOW).count(), secrets);
    }
}

#[test]
fn an_fsm_goes_with_its_links_in_both_directions() {
    let mut state = state();
    for (sender, name, receiver) in [
        (BANK, "to", SAVINGS),
        (SAVINGS, "to", BANK),
        (BANK, "me", BANK),
        (SAVINGS, "me", SAVINGS),
    ] {
        link(&mut state, between(sender, name, receiver)).expect("is made");
    }
    let name = "shop/bank".into();
    apply(&mut state, C::RetireFsm { name }).expect("retires");
    assert!(state.linked_groups().eq([SAVINGS]));
    assert!(state.links_to(SAVINGS).eq([(SAVINGS, "me")]));
    assert_eq!(
        state.usage("shop")[&Quota::MessageBytes],
        DEFAULT_QUEUE_BYTES
    );
    let refused = link(&mut state, between(SAVINGS, "to", BANK));
    assert!(matches!(refused, Err(Refusal::Retiring { .. })));
}

#[test]
fn queues_grow_within_the_quota_and_may_always_shrink() {
    let mut state = state();
    apply(&mut state, shop(&[(Quota::MessageBytes, 5000)])).expect("is set");
    link(&mut state, sized("a", 2000)).expect("fits");
    link(&mut state, sized("b", 2000)).expect("fits");
    let refused = link(&mut state, sized("b", 3001));
    assert!(matches!(refused, Err(Refusal::OverQuota { .. })));
    link(&mut state, sized("b", 3000)).expect("fits");
    apply(&mut state, shop(&[(Quota::MessageBytes, 0)])).expect("is set");
    link(&mut state, sized("b", 2500)).expect("is less");
    assert_eq!(state.usage("shop")[&Quota::MessageBytes], 4500);
}

#[test]
fn each_end_has_only_so_many_links() {
    let mut state = state();
    for number in 0..MAX_INCOMING_LINKS {
        let index = 10 + (number / MAX_OUTGOING_LINKS) as u64;
        let new = between(GroupId(index), &number.to_string(), BANK);
        for command in [
            create(&format!("shop/f{index}")),
            C::Links(LinkStep::Link(new)),
        ] {
            state.apply(index, 0, command).expect("there is room");
        }
    }
    let fsm = "shop/f10".into();
    let refused = link(&mut state, between(GroupId(10), "to", SAVINGS));
    assert_eq!(refused, Err(LinkRefusal::TooManyOutgoing { fsm }.into()));
    let fsm = "shop/bank".into();
    let refused = link(&mut state, between(SAVINGS, "to", BANK));
    assert_eq!(refused, Err(LinkRefusal::TooManyIncoming { fsm }.into()));
    link(&mut state, between(GroupId(10), "0", BANK)).expect("it is no further one");
}

#[test]
fn hosts_are_bounded_and_go_with_their_tenant() {
    let mut state = DirectoryState::default();
    apply(&mut state, hosts("shop", 1)).expect_err("no such tenant");
    apply(&mut state, shop(&[])).expect("is created");
    apply(&mut state, hosts("shop", MAX_HOOK_HOSTS + 1)).expect_err("too many");
    apply(&mut state, hosts("shop", MAX_HOOK_HOSTS)).expect("is set");
    apply(&mut state, hosts(DEFAULT_TENANT, 1)).expect("is set");
    let name = "shop".into();
    apply(&mut state, C::RemoveTenant { name }).expect("is removed");
    assert!(state.hook_hosts("shop").is_empty());
    assert_eq!(state.hook_hosts(DEFAULT_TENANT).len(), 1);
}

#[test]
fn links_have_their_golden_bytes() {
    let fsm = NewLink {
        resumption: Resumption::Resend,
        seen: 300,
        expected: Some(0),
        ..sized("to", 2000)
    };
    let command = |new| C::Links(LinkStep::Link(new));
    let commands = [
        ("fsm", command(fsm)),
        ("hook", command(hook(Some("https://a.test/x"), 1))),
        ("secret", command(hook(None, 2))),
        ("hosts", hosts("shop", 1)),
        ("quota", shop(&[(Quota::MessageBytes, 300)])),
    ];
    check(
        "golden/directory-links.v1.hex",
        &commands,
        C::encode,
        |bytes| C::decode(bytes).expect("a command"),
    );
    let mut state = state();
    for (name, command) in commands {
        apply(&mut state, command).expect(name);
    }
    let with = DirectoryState {
        links: state.links,
        ..DirectoryState::default()
    };
    check(
        "golden/directory-state.v12.hex",
        &[("links", with)],
        DirectoryState::encode,
        |bytes| DirectoryState::decode(bytes).expect("a state"),
    );
}

#[test]
fn the_refusals_of_links_have_their_golden_bytes() {
    use LinkRefusal as R;
    let refusals = [
        ("name", R::BadName { link: "a".into() }),
        ("bytes", R::BadQueueBytes { bytes: 300 }),
        ("tenant", R::OtherTenant { tenant: "a".into() }),
        ("receiver", R::OtherReceiver { link: "a".into() }),
        ("generation", R::OtherGeneration { link: "a".into() }),
        ("hook", R::IncompleteHook { link: "a".into() }),
        ("outgoing", R::TooManyOutgoing { fsm: "a".into() }),
        ("incoming", R::TooManyIncoming { fsm: "a".into() }),
        ("hosts", R::TooManyHosts { hosts: 300 }),
    ];
    check(
        "golden/directory-link-refusals.v1.hex",
        &refusals.map(|(name, refusal)| (name, Refusal::Link(refusal))),
        Refusal::encode,
        |bytes| Refusal::decode(bytes).expect("a refusal"),
    );
}

#[test]
fn incoming_messages_wait_only_for_links_outside_cycles() {
    let mut state = state();
    let billing = hook(Some("https://pay.test"), 1);
    link(&mut state, billing.clone()).unwrap();
    assert!(state.routes(BANK).deferring.is_empty(), "nothing arrives");
    apply(&mut state, create("shop/ledger")).unwrap();
    for new in [
        between(SAVINGS, "in", BANK),
        between(BANK, "back", SAVINGS),
        between(BANK, "self", BANK),
        between(BANK, "onward", GroupId(NOW)),
    ] {
        link(&mut state, new).unwrap();
    }
    assert_eq!(
        state.routes(BANK).deferring,
        [billing.link.clone(), "onward".into()].into()
    );
    link(&mut state, between(GroupId(NOW), "around", SAVINGS)).unwrap();
    assert_eq!(state.routes(BANK).deferring, [billing.link].into());
}
