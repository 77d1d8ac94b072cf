//! Configures the C library's allocator, so that memory is returned after a burst of work.

/// Applies the settings. Call it before any thread is started.
///
/// By default, glibc gives each thread an arena that stays at its peak size. It also raises its
/// thresholds whenever a large block is freed, and from then on keeps up to 64 MiB of free memory
/// per arena. Setting a threshold disables that adjustment. Source: mallopt(3).
pub(crate) fn limit_retained_memory() {
    #[cfg(target_env = "gnu")]
    for (parameter, value) in [(libc::M_ARENA_MAX, 2), (libc::M_MMAP_THRESHOLD, 128 << 10)] {
        // SAFETY: mallopt takes no pointers. A rejected value leaves the default in effect.
        unsafe { libc::mallopt(parameter, value) };
    }
}

/// Returns free pages to the kernel. By itself, glibc returns only those at the end of an arena.
pub(crate) fn release_free_memory() {
    #[cfg(target_env = "gnu")]
    // SAFETY: malloc_trim takes no pointers and is thread-safe.
    unsafe {
        libc::malloc_trim(0);
    }
}
