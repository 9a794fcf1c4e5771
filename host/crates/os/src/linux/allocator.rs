//! Returns freed memory to the operating system. By default the C library retains it, so a node would stay at its peak
//! size.

/// Makes the allocator release large allocations as soon as they are freed. Call this before starting any thread.
pub fn give_large_pieces_back() {
    const LARGE_BYTES: i32 = 128 << 10;
    // The trim threshold. A lower value would release and reacquire memory for every batch.
    const KEPT_BYTES: i32 = 2 << 20;
    // SAFETY: it sets numbers, and no other thread runs yet.
    #[cfg(target_env = "gnu")]
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, LARGE_BYTES);
        libc::mallopt(libc::M_TRIM_THRESHOLD, KEPT_BYTES);
    }
}

/// Releases the free pages between small allocations. Blocks other threads that allocate meanwhile.
pub fn trim() {
    // SAFETY: it touches no memory that is in use, and any thread may call it.
    #[cfg(target_env = "gnu")]
    unsafe {
        libc::malloc_trim(0);
    }
}
