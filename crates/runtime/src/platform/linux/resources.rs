//! Reads resource limits and usage from `/proc` and the cgroup file system.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use rustix::process::Rlimit;

use crate::platform::{FreeMemory, ProcessSize};

/// The unit of CPU time in `/proc`, which is the same on all supported architectures.
pub(super) const TICKS_PER_SECOND: f64 = 100.0;

/// Returns how many bytes of memory this process may use.
pub fn memory_limit() -> Option<u64> {
    limit(Path::new("/"))
}

/// Returns the lowest of the machine's memory and the limits of this process's cgroups.
fn limit(root: &Path) -> Option<u64> {
    let machine = find_memory(&read(&root.join("proc/meminfo")), "MemTotal:");
    let groups = memory_groups(root);
    groups
        .iter()
        .filter_map(MemoryGroup::limit)
        .chain(machine)
        .min()
}

/// Returns the memory that this process can still allocate.
pub(crate) fn free_memory() -> Option<FreeMemory> {
    free(Path::new("/"))
}

fn free(root: &Path) -> Option<FreeMemory> {
    let text = read(&root.join("proc/meminfo"));
    let machine = find_memory(&text, "MemTotal:").zip(find_memory(&text, "MemAvailable:"));
    let groups = memory_groups(root);
    let groups = groups.iter().filter_map(|group| {
        let limit = group.limit()?;
        Some((limit, limit.saturating_sub(group.unreclaimable()?)))
    });
    let (limit, free) = groups.chain(machine).min_by_key(|&(_, free)| free)?;
    Some(FreeMemory { limit, free })
}

/// Asks the kernel to kill this process first if memory runs out. That needs no privilege.
pub(crate) fn prefer_as_oom_victim() {
    let _ = fs::write("/proc/self/oom_score_adj", "1000");
}

fn read(file: &Path) -> String {
    fs::read_to_string(file).unwrap_or_default()
}

/// The directory of a cgroup with the memory controller.
struct MemoryGroup {
    dir: PathBuf,
    is_v2: bool,
}

/// Returns this process's cgroups and their ancestors, whose limits also apply. A container may see
/// only the root of the path.
fn memory_groups(root: &Path) -> Vec<MemoryGroup> {
    let mut groups = Vec::new();
    for line in read(&root.join("proc/self/cgroup")).lines() {
        let mut fields = line.splitn(3, ':').skip(1);
        let (Some(controllers), Some(group)) = (fields.next(), fields.next()) else {
            continue;
        };
        let (base, is_v2) = match controllers {
            "" => ("sys/fs/cgroup", true),
            _ if controllers.split(',').any(|name| name == "memory") => {
                ("sys/fs/cgroup/memory", false)
            }
            _ => continue,
        };
        for group in Path::new(group.trim_start_matches('/')).ancestors() {
            let dir = root.join(base).join(group);
            groups.push(MemoryGroup { dir, is_v2 });
        }
    }
    groups
}

impl MemoryGroup {
    /// An unlimited cgroup reports `max` or a number larger than physical memory.
    fn limit(&self) -> Option<u64> {
        let files = match self.is_v2 {
            true => [("memory.max", ""), ("memory.high", "")],
            // Only the statistics show the limit of a parent that is hidden, as on ECS.
            false => [
                ("memory.limit_in_bytes", ""),
                ("memory.stat", "hierarchical_memory_limit "),
            ],
        };
        let value = |(file, key)| number(&read(&self.dir.join(file)), key);
        files.into_iter().filter_map(value).min()
    }

    fn unreclaimable(&self) -> Option<u64> {
        let (usage, caches): (_, &[&str]) = match self.is_v2 {
            true => (
                "memory.current",
                &["active_file ", "inactive_file ", "slab_reclaimable "],
            ),
            false => (
                "memory.usage_in_bytes",
                &["total_active_file ", "total_inactive_file "],
            ),
        };
        let used = number(&read(&self.dir.join(usage)), "")?;
        let statistics = read(&self.dir.join("memory.stat"));
        let cached = caches.iter().filter_map(|key| number(&statistics, key));
        Some(used.saturating_sub(cached.sum()))
    }
}

/// Parses the rest of the first line that starts with `key`.
fn number(text: &str, key: &str) -> Option<u64> {
    let value = text.lines().find_map(|line| line.strip_prefix(key))?;
    value.trim().parse().ok()
}

/// Returns a function that measures the memory of this process that the kernel cannot drop. It keeps
/// its file open, so it also works when no descriptor is free.
pub(crate) fn memory_gauge() -> Option<impl Fn() -> Option<u64>> {
    let file = fs::File::open("/proc/self/status").ok()?;
    let gauge = move || {
        let mut text = [0; 16 << 10];
        let len = file.read_at(&mut text, 0).ok()?;
        let text = String::from_utf8_lossy(&text[..len]);
        Some(find_memory(&text, "RssAnon:")? + find_memory(&text, "VmPTE:").unwrap_or(0))
    };
    gauge().map(|_| gauge)
}

/// Returns the machine's available and total memory in bytes.
pub fn machine_memory() -> (Option<u64>, Option<u64>) {
    let text = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    (
        find_memory(&text, "MemAvailable:"),
        find_memory(&text, "MemTotal:"),
    )
}

fn find_memory(text: &str, key: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(key))?;
    let kib: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    kib.checked_mul(1024)
}

/// Returns the memory and thread count of this process.
pub fn process_size() -> ProcessSize {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    ProcessSize {
        resident_bytes: line(&status, "VmRSS:").map(|kib| kib * 1024.0),
        virtual_bytes: line(&status, "VmSize:").map(|kib| kib * 1024.0),
        threads: line(&status, "Threads:"),
    }
}

/// Parses the first number on the line that starts with `name`.
fn line(text: &str, name: &str) -> Option<f64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_whitespace().next()?.parse().ok()
}

/// Returns the user plus system CPU time of this process.
pub fn cpu_seconds() -> Option<f64> {
    cpu_s(&fs::read_to_string("/proc/self/stat").unwrap_or_default())
}

/// Returns user plus system CPU time. The program name may contain spaces and parentheses.
fn cpu_s(stat: &str) -> Option<f64> {
    let (_, fields) = stat.rsplit_once(')')?;
    let mut ticks = fields.split_whitespace().skip(11).take(2);
    let mut next = || ticks.next()?.parse::<f64>().ok();
    Some((next()? + next()?) / TICKS_PER_SECOND)
}

/// Returns the number of open file descriptors, which Linux 6.2 and later report without a listing.
pub fn open_file_count() -> Option<usize> {
    let count = fs::metadata("/proc/self/fd").ok()?.len();
    (count > 0).then_some(count as usize)
}

/// Returns the value to which the soft limit on open files can be raised. `None` is unlimited.
pub fn highest_file_limit(limit: Rlimit) -> Option<u64> {
    limit.maximum
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit_with(files: &[(&str, &str)]) -> Option<u64> {
        limit(root_with(files).path())
    }

    #[test]
    fn reclaimable_cache_is_free_and_the_fullest_group_counts() {
        let free_with = |files: &[_]| free(root_with(files).path()).map(|it| (it.limit, it.free));
        let machine = ("proc/meminfo", "MemTotal: 8 kB\nMemAvailable: 4 kB\n");
        assert_eq!(free_with(&[machine]), Some((8192, 4096)));
        let v2 = [
            machine,
            ("proc/self/cgroup", "0::/pod/one\n"),
            ("sys/fs/cgroup/pod/one/memory.max", "900\n"),
            ("sys/fs/cgroup/pod/one/memory.current", "100\n"),
            ("sys/fs/cgroup/pod/memory.max", "1000\n"),
            ("sys/fs/cgroup/pod/memory.current", "1000\n"),
            (
                "sys/fs/cgroup/pod/memory.stat",
                "file 700\nshmem 400\ninactive_file 200\nactive_file 100\n",
            ),
        ];
        assert_eq!(free_with(&v2), Some((1000, 300)));
        let v1 = [
            machine,
            ("proc/self/cgroup", "4:memory:/hidden\n"),
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "1000\n"),
            ("sys/fs/cgroup/memory/memory.usage_in_bytes", "990\n"),
            (
                "sys/fs/cgroup/memory/memory.stat",
                "active_file 1\ntotal_inactive_file 40\ntotal_active_file 50\n",
            ),
        ];
        assert_eq!(free_with(&v1), Some((1000, 100)));
    }

    fn root_with(files: &[(&str, &str)]) -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        root
    }

    #[test]
    fn the_lowest_limit_counts() {
        let machine = ("proc/meminfo", "MemFree: 1 kB\nMemTotal:       2048 kB\n");
        let inside = ("proc/self/cgroup", "0::/pods/one\n");
        let none = ("sys/fs/cgroup/pods/one/memory.max", "max\n");
        let around = ("sys/fs/cgroup/pods/memory.max", "4096\n");
        assert_eq!(limit_with(&[]), None);
        assert_eq!(limit_with(&[machine]), Some(2 << 20));
        assert_eq!(limit_with(&[machine, inside, none]), Some(2 << 20));
        assert_eq!(limit_with(&[machine, inside, none, around]), Some(4096));
        let high = ("sys/fs/cgroup/pods/memory.high", "2048\n");
        assert_eq!(limit_with(&[machine, inside, around, high]), Some(2048));
        // cgroup v1, as seen from a container.
        let inside = ("proc/self/cgroup", "5:cpu:/\n4:memory:/docker/one\n");
        let own = ("sys/fs/cgroup/memory/memory.limit_in_bytes", "8192\n");
        assert_eq!(limit_with(&[machine, inside, own]), Some(8192));
        let parent = (
            "sys/fs/cgroup/memory/memory.stat",
            "rss 1\nhierarchical_memory_limit 4096\n",
        );
        assert_eq!(limit_with(&[machine, inside, own, parent]), Some(4096));
    }

    #[test]
    fn the_files_of_linux_are_read() {
        let stat = "7 (a (b) c) S 1 7 7 0 -1 4194560 9 0 0 0 250 50 0 0 20 0 3 0 100 8192 2";
        assert_eq!((cpu_s(stat), cpu_s("")), (Some(3.0), None));
        let status = "Name:\tx\nVmRSS:\t    2048 kB\nThreads:\t3\n";
        assert_eq!(line(status, "VmRSS:"), Some(2048.0));
        assert_eq!(
            (line(status, "Threads:"), line(status, "VmSize:")),
            (Some(3.0), None)
        );
    }

    #[test]
    fn memory_is_read_in_kib() {
        let text = "MemTotal:       2048 kB\nMemAvailable:   1024 kB\n";
        assert_eq!(find_memory(text, "MemAvailable:"), Some(1 << 20));
        assert_eq!(find_memory(text, "Swap:"), None);
    }
}
