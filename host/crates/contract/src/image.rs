//! Images: all that an instance is between two calls, taken by the host without the guest's help.

use std::any::Any;
use std::fmt;

use crate::Fault;
use crate::rows::Rows;

/// Bytes of a page of an image, on every machine.
pub const PAGE_BYTES: usize = 4096;

/// The bytes of a page.
pub type Page = [u8; PAGE_BYTES];

/// Says which of two images is the older one, if one comes from the other by forks and freezes. It is the host's own
/// affair and never replicated. The default is older than all.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Generation(pub u64);

/// An instance that is frozen. It never changes, whatever that instance or its forks go on to do.
///
/// It is *exact*: a fork answers, and uses fuel, just as the instance would have. So a replica may freeze and fork whenever
/// it likes, and no other one has to know.
pub trait Image: Any + Send + Sync + fmt::Debug {
    /// All of it but its pages: the sizes of its memories, its globals and its handles. The same on every replica.
    fn outline(&self) -> Vec<u8>;

    /// The rows of its tables, if the plugin can have any.
    fn rows(&self) -> Option<&Rows> {
        None
    }

    /// When it was taken.
    fn generation(&self) -> Generation;

    /// The numbers of the pages that may differ from those of an older image, in ascending order. For the default
    /// generation these are all pages that may have anything but zeros.
    fn changed_since(&self, older: Generation) -> Vec<u32>;

    /// Reads one of those pages.
    ///
    /// # Errors
    /// The host's fault.
    fn read(&self, number: u32, into: &mut Page) -> Result<(), Fault>;
}

/// Where the pages of an image come from when it is loaded.
pub trait Pages {
    /// The next page and its number, or none at the end. It replaces an earlier one of the same number, and pages that
    /// never come have zeros.
    ///
    /// # Errors
    /// Ends the loading.
    fn next(&mut self) -> Result<Option<(u32, &Page)>, Fault>;

    /// The rows that were saved with them, if there were any.
    fn rows(&self) -> Option<&Rows> {
        None
    }
}
