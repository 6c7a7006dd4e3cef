//! Makes jemalloc return freed memory to the operating system.
#![allow(unsafe_code)]

use std::ptr::null_mut;

/// Releases the unused pages of all arenas. They would otherwise stay resident for ten seconds or
/// longer, and only threads of the same arena could reuse them.
pub fn release_freed_memory() {
    // 4096 is MALLCTL_ARENAS_ALL.
    let name = c"arena.4096.purge";
    // SAFETY: the name is NUL-terminated, and this control neither reads nor writes a value, for
    // which mallctl takes null pointers. It is thread-safe and touches no live allocation.
    unsafe { tikv_jemalloc_sys::mallctl(name.as_ptr(), null_mut(), null_mut(), null_mut(), 0) };
}

/// Turns transparent huge pages off for this process. Each arena and thread stack would otherwise
/// take 2 MiB at a time, and the kernel would fill released pages again.
pub fn disable_huge_pages() {
    #[cfg(target_os = "linux")]
    {
        let (on, unused): (libc::c_ulong, libc::c_ulong) = (1, 0);
        // SAFETY: this option takes four integers of this type, and accesses no memory.
        unsafe { libc::prctl(libc::PR_SET_THP_DISABLE, on, unused, unused, unused) };
    }
}
