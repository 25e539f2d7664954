//! Output about machines.

use skep_model::Size;

use super::line_values;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::virtualbox) enum Power {
    Off,
    /// Off, with its memory saved in a file.
    Saved,
    /// Its process exited on its own.
    Aborted,
    Running,
    Paused,
    /// Changing from one state to another.
    Changing,
    /// On, but unusable after a fatal error of its virtual processor ("guru meditation").
    Stuck,
    Inaccessible,
}

impl Power {
    /// Returns whether it has a process that can be stopped.
    pub(in crate::virtualbox) fn is_on(self) -> bool {
        matches!(self, Power::Running | Power::Paused | Power::Stuck)
    }

    /// Parses the state in `showvminfo --machinereadable`.
    fn parse(word: &str) -> Self {
        match word {
            "poweroff" | "teleported" => Power::Off,
            "saved" | "aborted-saved" => Power::Saved,
            "aborted" => Power::Aborted,
            "paused" | "teleportingpausedvm" => Power::Paused,
            "gurumeditation" => Power::Stuck,
            "starting" | "stopping" | "saving" | "restoring" | "settingup"
            | "restoringsnapshot" | "deletingsnapshot" => Power::Changing,
            // running, live snapshotting, teleporting, and unknown states
            _ => Power::Running,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::virtualbox) struct Vm {
    pub(in crate::virtualbox) uuid: String,
    /// Its name, which is not unique.
    pub(in crate::virtualbox) name: String,
    /// Its settings file; empty if it is unknown.
    pub(in crate::virtualbox) settings: String,
    pub(in crate::virtualbox) power: Power,
    /// The host-only interface or network of its second card.
    pub(in crate::virtualbox) host_only: Option<String>,
    /// The host-only interfaces and networks of all its cards.
    pub(in crate::virtualbox) networks: Vec<String>,
    /// The disk on the port that docker-machine uses.
    pub(in crate::virtualbox) disk: Option<String>,
    /// Its memory and processors.
    pub(in crate::virtualbox) size: Size,
}

/// Returns the UUID in the output of `createvm`: `UUID: 85ae8eb6-b972-4f12-b64a-a33b0a22af3f`.
pub(in crate::virtualbox) fn created_uuid(text: &str) -> Option<&str> {
    let is_uuid = |value: &&str| {
        let mut parts = value.split('-').map(str::len);
        value.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-')
            && [8, 4, 4, 4, 12].into_iter().all(|length| parts.next() == Some(length))
    };
    line_values(text.lines()).find(is_uuid)
}

/// Returns the UUIDs in `list vms`: `"default" {85ae8eb6-b972-4f12-b64a-a33b0a22af3f}`.
pub(in crate::virtualbox) fn listed_uuids(text: &str) -> impl Iterator<Item = &str> {
    text.lines()
        .filter_map(|line| line.trim_end().strip_suffix('}')?.rsplit_once('{'))
        .map(|it| it.1)
}

/// Returns the settings file in the output of `showvminfo`. With `--machinereadable`, it is missing
/// for a machine whose settings cannot be read.
pub(in crate::virtualbox) fn settings_file(text: &str) -> Option<&str> {
    line_values(text.lines()).find(|value| value.ends_with(".vbox"))
}

/// Reads `showvminfo --machinereadable`: `key="value"`, `key=number`, `"key"="value"`. A machine
/// whose settings cannot be read has a UUID and little else.
pub(in crate::virtualbox) fn showvminfo(text: &str) -> Option<Vm> {
    let fields = || {
        let fields = text.lines().filter_map(|line| line.split_once('='));
        fields.map(|(key, value)| (key.trim_matches('"'), value.trim()))
    };
    let get = |wanted: &str| {
        fields().find(|(key, _)| *key == wanted).map(|(_, value)| unquote_value(value))
    };
    let is_host_only =
        |key: &str| ["hostonlyadapter", "hostonly-network"].iter().any(|one| key.starts_with(one));
    let uuid = get("UUID")?;
    let megabytes = get("memory").and_then(|memory| memory.parse::<u64>().ok());
    let size = Size {
        memory: megabytes.and_then(|memory| memory.checked_mul(1 << 20)),
        cpus: get("cpus").and_then(|cpus| cpus.parse().ok()),
        disk: None,
    };
    let host_only = get("hostonlyadapter2").or_else(|| get("hostonly-network2"));
    Some(Vm {
        uuid,
        name: get("name").unwrap_or_default(),
        settings: get("CfgFile").unwrap_or_default(),
        power: get("VMState").map_or(Power::Inaccessible, |state| Power::parse(&state)),
        host_only,
        networks: fields()
            .filter(|(key, _)| is_host_only(key))
            .map(|(_, value)| unquote_value(value))
            .collect(),
        disk: get("SATA-1-0").filter(|disk| disk != "none"),
        size,
    })
}

/// Removes the quotes of a value. On Windows, backslashes in paths are doubled.
fn unquote_value(value: &str) -> String {
    let inner = value.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    inner.map_or_else(|| value.to_owned(), |inner| inner.replace("\\\\", "\\"))
}

#[cfg(test)]
mod tests {
    use super::{super::stdout, *};

    #[test]
    fn a_machine_is_read() {
        let one =
            showvminfo(stdout(include_str!("../fixtures/038-showvminfo-machinereadable.txt")));
        let read = one.unwrap();
        let all = stdout(include_str!("../fixtures/040-list-vms.txt"));
        assert_eq!(listed_uuids(all).collect::<Vec<_>>(), [&read.uuid]);
        let long = stdout(include_str!("../fixtures/042-list-vms-long.txt"));
        assert_eq!(settings_file(long), Some(&*read.settings));
        insta::assert_debug_snapshot!(read, @r#"
        Vm {
            uuid: "85ae8eb6-b972-4f12-b64a-a33b0a22af3f",
            name: "default",
            settings: "/srv/store/machines/default/default/default.vbox",
            power: Off,
            host_only: Some(
                "vboxnet0",
            ),
            networks: [
                "vboxnet0",
            ],
            disk: Some(
                "/srv/store/machines/default/disk.vmdk",
            ),
            size: Size {
                memory: Some(
                    1073741824,
                ),
                cpus: Some(
                    1,
                ),
                disk: None,
            },
        }
        "#);
        let running = stdout(include_str!("../fixtures/162-showvminfo-running.txt"));
        assert_eq!(showvminfo(running).unwrap().power, Power::Running);
    }

    #[test]
    fn each_state_has_its_meaning() {
        for (readable, power) in [
            ("poweroff", Power::Off),
            ("saved", Power::Saved),
            ("aborted-saved", Power::Saved),
            ("aborted", Power::Aborted),
            ("running", Power::Running),
            ("paused", Power::Paused),
            ("gurumeditation", Power::Stuck),
            ("stopping", Power::Changing),
            ("livesnapshotting", Power::Running),
        ] {
            let info = format!("UUID=\"1\"\nVMState=\"{readable}\"\n");
            assert_eq!(showvminfo(&info).unwrap().power, power, "{readable}");
        }
    }

    #[test]
    fn windows_paths_and_cards_are_read() {
        let info = "UUID=\"1\"\r\nCfgFile=\"C:\\\\Users\\\\me\\\\a.vbox\"\r\nVMState=\"saved\"\r\n\
                    hostonlyadapter2=\"VirtualBox Host-Only Ethernet Adapter #2\"\r\n";
        let vm = showvminfo(info).unwrap();
        assert_eq!(vm.settings, r"C:\Users\me\a.vbox");
        assert_eq!(vm.host_only.unwrap(), "VirtualBox Host-Only Ethernet Adapter #2");
    }

    #[test]
    fn host_only_networks_of_all_cards_are_read() {
        let info = "UUID=\"1\"\nnic1=\"hostonly\"\nhostonlyadapter1=\"vboxnet0\"\n\
                    hostonly-network3=\"skep-lab\"\n";
        let vm = showvminfo(info).unwrap();
        assert_eq!(
            (vm.host_only, &vm.networks[..]),
            (None, &["vboxnet0", "skep-lab"].map(String::from)[..])
        );
    }

    #[test]
    fn one_that_cannot_be_read_is_there_nevertheless() {
        let vm = showvminfo("name=\"<inaccessible>\"\nUUID=\"1-2\"\n").unwrap();
        assert_eq!((&*vm.uuid, vm.power), ("1-2", Power::Inaccessible));
        let text = "Имя:             <недоступна>!\nUUID:            1-2\n\
                    Файл настроек:   /gone/x.vbox\n…\n";
        assert_eq!(settings_file(text), Some("/gone/x.vbox"));
    }

    #[test]
    fn a_new_machines_uuid_is_found() {
        let text = stdout(include_str!("../fixtures/011-createvm.txt"));
        let uuid = Some("85ae8eb6-b972-4f12-b64a-a33b0a22af3f");
        assert_eq!(created_uuid(text), uuid);
        assert_eq!(created_uuid(&text.replace("UUID", "Идентификатор")), uuid);
    }
}
