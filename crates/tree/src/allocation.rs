//! Models how the allocator rounds sizes.

/// The memory that an allocation of `len` bytes takes. jemalloc has four size classes per doubling.
pub(crate) fn allocated(len: usize) -> usize {
    let step = (len.next_power_of_two() / 8).max(16);
    (len + step - 1) & !(step - 1)
}
