//! Has memory that is free go back to the system. The C library would keep it for later, and a node would stay as large as
//! its clients and guests have once made it.

/// From now on, large pieces go back as soon as they are free. It is to be called before any other thread runs.
pub fn give_large_pieces_back() {
    const LARGE_BYTES: i32 = 128 << 10;
    // With less, the memory of each batch would be given back and fetched again.
    const KEPT_BYTES: i32 = 2 << 20;
    // SAFETY: it sets numbers, and no other thread runs yet.
    #[cfg(target_env = "gnu")]
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, LARGE_BYTES);
        libc::mallopt(libc::M_TRIM_THRESHOLD, KEPT_BYTES);
    }
}

/// Gives back the pages between small pieces. Other threads wait for the allocator meanwhile.
pub fn trim() {
    // SAFETY: it touches no memory that is in use, and any thread may call it.
    #[cfg(target_env = "gnu")]
    unsafe {
        libc::malloc_trim(0);
    }
}
