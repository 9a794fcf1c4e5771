//! Images: complete memory snapshots of an instance between two calls, taken without the guest's help.
//!
//! To *freeze* an instance is to take a memory image of it. A *fork* is a copy-on-write instance created from a memory
//! image.

use std::any::Any;
use std::fmt;

use crate::Fault;
use crate::rows::Rows;

/// The page size of an image, on all platforms.
pub const PAGE_BYTES: usize = 4096;

/// The bytes of a page.
pub type Page = [u8; PAGE_BYTES];

/// Orders images that derive from each other by forks and freezes. It is local to the host and never replicated. The
/// default is older than all images.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Generation(pub u64);

/// An immutable snapshot of an instance, unaffected by later calls to that instance or its forks.
///
/// An image is *exact*: a fork returns the same results and uses the same fuel as the original. Each replica may
/// therefore freeze and fork at any time, without coordination.
pub trait Image: Any + Send + Sync + fmt::Debug {
    /// Returns everything except the pages: memory sizes, globals and handles. It is the same on every replica.
    fn outline(&self) -> Vec<u8>;

    /// The rows of its tables, if the plugin can have any.
    fn rows(&self) -> Option<&Rows> {
        None
    }

    /// Returns the image's generation.
    fn generation(&self) -> Generation;

    /// Returns the pages that may differ from an older image, in ascending order. For the default generation, these are
    /// all pages that may be non-zero.
    fn changed_since(&self, older: Generation) -> Vec<u32>;

    /// Reads a page that `changed_since` has listed.
    ///
    /// # Errors
    /// Fails only on a host fault.
    fn read(&self, number: u32, into: &mut Page) -> Result<(), Fault>;
}

/// A source of pages for loading an image.
pub trait Pages {
    /// Returns the next page and its number, or `None` at the end. A page replaces any earlier one with the same
    /// number. Omitted pages are zero.
    ///
    /// # Errors
    /// An error aborts the load.
    fn next(&mut self) -> Result<Option<(u32, &Page)>, Fault>;

    /// Returns the rows that were saved with the image, if any.
    fn rows(&self) -> Option<&Rows> {
        None
    }
}
