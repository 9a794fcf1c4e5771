//! Variables that make a node differ from its peers: another engine epoch, or a misread command.

use std::borrow::Cow;
use std::sync::LazyLock;

/// Returns true if the test-only engine epoch is enabled.
pub(in crate::server) fn runs_test_epoch() -> bool {
    std::env::var_os("CORACLE_TEST_EPOCH").is_some()
}

/// Makes a replica diverge if `CORACLE_TEST_ASTRAY` is set, by replacing the `~` of each `astray~` in a command.
pub(in crate::server) fn misread(frame: &[u8]) -> Cow<'_, [u8]> {
    static LETTER: LazyLock<Option<u8>> =
        LazyLock::new(|| std::env::var("CORACLE_TEST_ASTRAY").ok()?.bytes().next());
    let Some(letter) = *LETTER else {
        return frame.into();
    };
    let read = |at: usize| match frame[..=at].ends_with(b"astray~") {
        true => letter,
        false => frame[at],
    };
    (0..frame.len()).map(read).collect()
}
