//! Makes jemalloc the global allocator of the program that links this crate.
//!
//! Every allocation runs code of the crate that declares the allocator, so that crate must be optimised.

#[cfg(feature = "internal")]
#[doc(hidden)]
pub mod internal;

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;
