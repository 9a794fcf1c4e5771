//! The large files that entries reference.

use std::fmt;

use coracle_contract::Digest;

/// A large file that an entry references by digest. It is stored on a majority of the nodes before the entry is
/// proposed. A replica that lacks the file stalls at that entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Attachment {
    /// A plugin, by the SHA-256 of its bytes.
    Plugin(Digest),
    /// An image, by the digest in its trailer.
    Image(Digest),
}

impl fmt::Display for Attachment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Plugin(digest) => write!(f, "plugin {digest}"),
            Self::Image(digest) => write!(f, "upload {digest}"),
        }
    }
}
