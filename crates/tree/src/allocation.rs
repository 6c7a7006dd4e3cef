//! Models how the allocator rounds sizes.

/// From this size, jemalloc adds a page to each allocation.
const LARGE_BYTES: usize = 16 << 10;
const PAGE_BYTES: usize = 4 << 10;

/// The memory that an allocation of `len` bytes takes. jemalloc has four size classes per doubling.
#[inline]
pub(crate) fn allocated(len: usize) -> usize {
    let step = (len.next_power_of_two() / 8).max(16);
    match (len + step - 1) & !(step - 1) {
        class @ LARGE_BYTES.. => class + PAGE_BYTES,
        class => class,
    }
}
