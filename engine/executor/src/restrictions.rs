//! Finds out what forbids io_uring. The kernel's setting and a seccomp filter give the same error, and need different
//! remedies.

use std::fs;

/// What lets a process with a seccomp filter use io_uring.
pub(crate) const SECCOMP_REMEDY: &str = "start a container with `--security-opt seccomp=tools/container/seccomp.json`, \
    or give a systemd service `SystemCallFilter=@system-service`";
/// What lets a process use io_uring under a security module.
pub(crate) const POLICY_REMEDY: &str =
    "allow io_uring in this program's SELinux or AppArmor policy; the audit log names the rule that denies it";

/// What restricts this process.
pub(crate) struct UringRestrictions {
    /// `kernel.io_uring_disabled`. Linux has it from 6.6 on.
    disabled: u8,
    pub has_seccomp: bool,
}

impl UringRestrictions {
    pub fn detect() -> UringRestrictions {
        let read = |path| fs::read_to_string(path).unwrap_or_default();
        UringRestrictions::parse(&read("/proc/sys/kernel/io_uring_disabled"), &read("/proc/self/status"))
    }

    fn parse(setting: &str, status: &str) -> UringRestrictions {
        let mode = status.lines().find_map(|line| line.strip_prefix("Seccomp:"));
        // Without /proc, a filter is the likeliest cause.
        let has_seccomp = mode.is_none_or(|mode| mode.trim() != "0");
        UringRestrictions { disabled: setting.trim().parse().unwrap_or(0), has_seccomp }
    }

    /// The cause of EPERM, and its remedy.
    pub fn advice(&self) -> String {
        let setting = match self.disabled {
            0 if self.has_seccomp => {
                return format!(
                    "a seccomp filter denies it: {SECCOMP_REMEDY}. The host's `kernel.io_uring_disabled` must stay 0"
                );
            }
            0 => return POLICY_REMEDY.to_owned(),
            1 => {
                "`kernel.io_uring_disabled` is 1, which admits one group: add this user to the group in \
                 `kernel.io_uring_group`, or run `sysctl kernel.io_uring_disabled=0` on the host"
            }
            _ => "it is switched off: run `sysctl kernel.io_uring_disabled=0` on the host, and set it in /etc/sysctl.d",
        };
        if self.has_seccomp {
            return format!("{setting}. If the seccomp filter denies it, too, {SECCOMP_REMEDY}");
        }
        setting.to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_restriction_gets_its_own_remedy() {
        let remedies = ["sysctl.d", "io_uring_group", "seccomp.json", "SELinux"];
        for (setting, seccomp, expected) in [
            ("2\n", 0, "sysctl.d"),
            ("2\n", 2, "sysctl.d seccomp.json"),
            ("1\n", 0, "io_uring_group"),
            ("0\n", 2, "seccomp.json"),
            ("", 2, "seccomp.json"),
            ("0\n", 0, "SELinux"),
        ] {
            let advice = UringRestrictions::parse(setting, &format!("Name:\thelio\nSeccomp:\t{seccomp}\n")).advice();
            let named: Vec<&str> = remedies.into_iter().filter(|remedy| advice.contains(remedy)).collect();
            assert_eq!(named.join(" "), expected, "{advice}");
        }
    }
}
