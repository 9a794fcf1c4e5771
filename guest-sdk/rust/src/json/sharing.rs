//! Finds an object that can change and is reached in two ways. serde would write it twice, and read two objects.

use std::any::type_name;
use std::collections::BTreeSet;

use super::{Error, Result};

#[derive(Default)]
pub(super) struct Sharing {
    /// The addresses of objects that are being written, and of written ones that can change.
    seen: BTreeSet<usize>,
    /// How many values that can change behind a shared pointer have been met.
    cells: usize,
}

/// An object that is being written.
pub(super) struct Entered {
    address: usize,
    cells: usize,
}

/// What an `Rc` or an `Arc` of this name holds. The compiler works this out, so other types pay nothing.
#[inline(always)]
fn pointee(name: &str) -> Option<&str> {
    let rc = name.strip_prefix("alloc::rc::Rc<");
    rc.or(name.strip_prefix("alloc::sync::Arc<"))
}

#[inline(always)]
fn is_cell(name: &str) -> bool {
    name.starts_with("core::cell::")
        || name.starts_with("core::sync::atomic::")
        || name.starts_with("std::sync::")
}

/// The name of a type without the `&` that the items of collections come with.
#[inline(always)]
fn name_of<T: ?Sized>() -> &'static str {
    let name = type_name::<T>();
    name.strip_prefix('&').unwrap_or(name)
}

impl Sharing {
    /// Whether a value of this type has to be entered.
    #[inline(always)]
    pub(super) fn is_pointer<T: ?Sized>(&mut self) -> bool {
        if is_cell(name_of::<T>()) {
            self.cells += 1;
        }
        pointee(name_of::<T>()).is_some()
    }

    pub(super) fn enter<T: ?Sized>(&mut self, value: &T) -> Result<Option<Entered>> {
        let Some(address) = address(value) else {
            return Ok(None);
        };
        if !self.seen.insert(address) {
            return Err(Error::new(
                "this object is reached in two ways, and would come back as two: keep it in one place, and its key in the others",
            ));
        }
        let cells = self.cells;
        self.cells += usize::from(pointee(name_of::<T>()).is_some_and(is_cell));
        Ok(Some(Entered { address, cells }))
    }

    pub(super) fn leave(&mut self, entered: Option<Entered>) {
        // Copies of what cannot change are as good as the object.
        if let Some(entered) = entered.filter(|it| it.cells == self.cells) {
            self.seen.remove(&entered.address);
        }
    }
}

/// Where an `Rc` or an `Arc` of a sized type points, or one that this refers to.
#[allow(
    unsafe_code,
    reason = "serde hands over a `&T` with no trait that shows an address"
)]
fn address<T: ?Sized>(value: &T) -> Option<usize> {
    let inner = pointee(name_of::<T>())?;
    let is_unsized = inner.starts_with("str>") || inner.starts_with('[') && !inner.contains(';');
    if is_unsized || size_of_val(value) != size_of::<usize>() {
        return None;
    }
    let mut pointer = std::ptr::from_ref(value).cast::<*const ()>();
    // SAFETY: by its name and size `T` is one pointer, or a reference to something that begins with one. The object that
    // is pointed to is not read.
    unsafe {
        if type_name::<T>().starts_with('&') {
            pointer = pointer.read().cast();
        }
        Some(pointer.read().addr())
    }
}
