//! Detects mutable objects shared through `Rc` or `Arc`, which serde would restore as independent copies.

use std::any::type_name;
use std::collections::BTreeSet;

use super::{Error, Result};

#[derive(Default)]
pub(super) struct Sharing {
    /// The addresses of the objects being serialized, and of the mutable objects already serialized.
    seen: BTreeSet<usize>,
    /// The number of values with interior mutability seen so far.
    cells: usize,
}

/// An object that is being written.
pub(super) struct ActiveObject {
    address: usize,
    cells: usize,
}

/// Returns the rest of a type name after `Rc<` or `Arc<`. The compiler folds this call, so it costs nothing at run
/// time.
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

/// Returns a type's name without the `&` that collections add when they serialize their items.
#[inline(always)]
fn name_of<T: ?Sized>() -> &'static str {
    let name = type_name::<T>();
    name.strip_prefix('&').unwrap_or(name)
}

impl Sharing {
    /// Returns whether `T` is a shared pointer, for which the caller must call `enter`. Also counts mutable cells.
    #[inline(always)]
    pub(super) fn is_pointer<T: ?Sized>(&mut self) -> bool {
        if is_cell(name_of::<T>()) {
            self.cells += 1;
        }
        pointee(name_of::<T>()).is_some()
    }

    pub(super) fn enter<T: ?Sized>(&mut self, value: &T) -> Result<Option<ActiveObject>> {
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
        Ok(Some(ActiveObject { address, cells }))
    }

    pub(super) fn leave(&mut self, entered: Option<ActiveObject>) {
        // An immutable object may be shared, because copies behave the same as the original.
        if let Some(entered) = entered.filter(|entered| entered.cells == self.cells) {
            self.seen.remove(&entered.address);
        }
    }
}

/// Returns the address that an `Rc` or `Arc` of a sized type points to. `T` may also be a reference to such a pointer.
#[allow(
    unsafe_code,
    reason = "serde passes a generic `&T`, and no trait exposes the address that it points to"
)]
fn address<T: ?Sized>(value: &T) -> Option<usize> {
    let inner = pointee(name_of::<T>())?;
    let is_unsized = inner.starts_with("str>") || inner.starts_with('[') && !inner.contains(';');
    if is_unsized || size_of_val(value) != size_of::<usize>() {
        return None;
    }
    let mut pointer = std::ptr::from_ref(value).cast::<*const ()>();
    // SAFETY: by its name and size `T` is one pointer, or a reference to something that begins with one. The object
    // that is pointed to is not read.
    unsafe {
        if type_name::<T>().starts_with('&') {
            pointer = pointer.read().cast();
        }
        Some(pointer.read().addr())
    }
}
