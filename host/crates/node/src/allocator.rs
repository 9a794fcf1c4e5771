//! Returns freed memory to the operating system.

pub use coracle_os::give_large_pieces_back;
pub(crate) use coracle_os::trim;
