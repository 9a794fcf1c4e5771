//! Seeds the global generators of the crates `rand` and `fastrand` from the host's random numbers.
//!
//! These generators live in the plugin's memory, which the host resets after a query or a refusal, and in a restore.
//! Without a new seed, they would then repeat their numbers.

/// Seeds the generators that the plugin contains. Called before each command and query.
#[inline]
pub(crate) fn seed() {
    #[cfg(all(target_family = "wasm", feature = "seed-fastrand"))]
    fastrand::seed(crate::Environment::HOST.random_u64());
    #[cfg(all(target_family = "wasm", feature = "seed-rand08"))]
    seed_rand08();
    #[cfg(all(target_family = "wasm", feature = "seed-rand09"))]
    rand09::rng().reseed().expect("the host has random numbers");
    #[cfg(all(target_family = "wasm", feature = "seed-rand010"))]
    rand010::rng()
        .reseed()
        .expect("the host has random numbers");
}

/// Replaces the state of `thread_rng`, which has no method for that before version 0.9.
#[cfg(all(target_family = "wasm", feature = "seed-rand08"))]
#[allow(unsafe_code, reason = "the state is a private field")]
fn seed_rand08() {
    use std::{cell::UnsafeCell, mem, rc::Rc};

    use rand08::SeedableRng as _;
    use rand08::rngs::{OsRng, ThreadRng, adapter::ReseedingRng};
    use rand08_chacha::ChaCha12Core;

    type State = Rc<UnsafeCell<ReseedingRng<ChaCha12Core, OsRng>>>;

    let core = ChaCha12Core::from_rng(OsRng).expect("the host has random numbers");
    // SAFETY: in every release of 0.8, `ThreadRng` consists of one field of this type. Its methods borrow the cell only
    // while they run, and a plugin has one thread.
    unsafe {
        let state = mem::transmute::<ThreadRng, State>(rand08::thread_rng());
        *state.get() = ReseedingRng::new(core, 0, OsRng);
    }
}
