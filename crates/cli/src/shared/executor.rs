//! Runs a command's asynchronous work.

/// Runs `work` to completion. A worker thread keeps sessions alive while `work` blocks on input or output.
pub(crate) fn block_on<T>(work: impl Future<Output = T>) -> std::io::Result<T> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()?;
    let result = runtime.block_on(work);
    // Blocking tasks, such as DNS lookups of unreachable members, must not delay the exit.
    runtime.shutdown_background();
    Ok(result)
}
