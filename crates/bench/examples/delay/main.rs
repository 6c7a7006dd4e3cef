//! Adds a fixed latency to a disk or to loopback connections, until standard input closes.
//!
//! - `delay disk MOUNT_POINT IMAGE` serves the file `IMAGE` at `MOUNT_POINT`, and delays each write.
//! - `delay link PORT:TARGET_PORT...` forwards connections, and delays each direction.
//!
//! Each input line sets the delay in microseconds, and is echoed once that applies.

#[cfg(target_os = "linux")]
mod disk;
mod link;
mod queue;

use anyhow::bail;

fn main() -> anyhow::Result<()> {
    // Threads inherit it. The default would add 50 µs to every delay.
    #[cfg(target_os = "linux")]
    rustix::thread::set_current_timer_slack(std::num::NonZeroU64::new(1))?;
    let args: Vec<String> = std::env::args().skip(1).collect();
    match &args[..] {
        #[cfg(target_os = "linux")]
        [kind, mount_point, image] if kind == "disk" => disk::serve(mount_point, image)?,
        [kind, ports @ ..] if kind == "link" => ports.iter().try_for_each(|it| link::serve(it))?,
        _ => bail!(
            "usage: delay disk MOUNT_POINT IMAGE (Linux only), or delay link PORT:TARGET_PORT..."
        ),
    }
    for line in std::io::stdin().lines() {
        let micros = line?.parse()?;
        queue::set_delay(micros);
        println!("{micros}");
    }
    Ok(())
}
