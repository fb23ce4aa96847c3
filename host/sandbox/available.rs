//! Available memory: what the system can still give to this process and its workers.

use std::fs;
use std::path::Path;

use rustix::process::Pid;

const CGROUPS: &str = "/sys/fs/cgroup";

/// Returns the available memory in bytes: that of the machine, or less if a control group of this
/// process has a limit. If the system does not say it, returns 0.
pub fn available_memory() -> u64 {
    available(|path| fs::read_to_string(path).ok())
}

/// Returns the resident bytes of a process, without those of files; 0 if it has ended.
pub fn private_memory(process: Pid) -> u64 {
    let path = format!("/proc/{}/statm", process.as_raw_nonzero());
    let text = fs::read_to_string(path).unwrap_or_default();
    let pages = |field| text.split(' ').nth(field).and_then(|it| it.parse().ok()).unwrap_or(0_u64);
    pages(1).saturating_sub(pages(2)) * rustix::param::page_size() as u64
}

/// Computes the available memory from the files that `read` returns.
fn available(read: impl Fn(&Path) -> Option<String>) -> u64 {
    let machine = read(Path::new("/proc/meminfo"))
        .and_then(|memory| Some(number_of(&memory, "MemAvailable:")? << 10));
    let group = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    let group = group.lines().find_map(|line| line.strip_prefix("0::/")).unwrap_or_default();
    // A limit also holds for all groups below.
    let limited = Path::new(group).ancestors().filter_map(|group| {
        let of = |name: &str| read(&Path::new(CGROUPS).join(group).join(name));
        let max: u64 = of("memory.max")?.trim().parse().ok()?;
        let used: u64 = of("memory.current")?.trim().parse().ok()?;
        // The system frees such pages first when it needs memory.
        let cached = of("memory.stat").and_then(|stat| number_of(&stat, "inactive_file"));
        Some(max.saturating_sub(used.saturating_sub(cached.unwrap_or(0))))
    });
    limited.chain(machine).min().unwrap_or(0)
}

/// Returns the number after a name at the beginning of a line.
fn number_of(text: &str, name: &str) -> Option<u64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
    rest.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_of_all_limits_counts() {
        let of = |files: &[(&str, &str)]| {
            available(|path| {
                let file = files.iter().find(|(name, _)| Path::new(name) == path);
                file.map(|(_, text)| (*text).to_owned())
            })
        };
        let machine = ("/proc/meminfo", "MemTotal: 9000 kB\nMemAvailable:    8000 kB\n");
        let group = ("/proc/self/cgroup", "0::/a/b\n");
        let unlimited = ("/sys/fs/cgroup/a/b/memory.max", "max\n");
        let outer = [
            ("/sys/fs/cgroup/a/memory.max", "5000\n"),
            ("/sys/fs/cgroup/a/memory.current", "4000\n"),
            ("/sys/fs/cgroup/a/memory.stat", "anon 1\ninactive_file 700\n"),
        ];
        assert_eq!(of(&[]), 0);
        assert_eq!(of(&[machine]), 8000 << 10);
        assert_eq!(of(&[machine, group, unlimited]), 8000 << 10);
        assert_eq!(of(&[&[machine, group, unlimited][..], &outer].concat()), 1700);
        assert!(available_memory() > 0, "this system says it");
    }
}
