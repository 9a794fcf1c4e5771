//! Variables that make a node differ from its peers: another engine epoch, or a misread command.

use std::borrow::Cow;
use std::sync::LazyLock;

/// Whether the node was told to run the engine epoch that exists for tests as well.
pub(in crate::server) fn runs_test_epoch() -> bool {
    std::env::var_os("CORACLE_TEST_EPOCH").is_some()
}

/// Makes a replica diverge, if it was told to: it reads each `~` behind the word `astray` in a
/// command as another letter.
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
