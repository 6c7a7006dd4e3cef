//! Makes jemalloc the global allocator of the program that links this crate.
//!
//! Every allocation runs code of the crate that declares the allocator, so that crate must be optimised.

mod pages;

pub use pages::{disable_huge_pages, release_freed_memory};

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;
