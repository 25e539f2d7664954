//! The devices that a guest sees. Saved memory only works in a machine with the same devices, in the same order, and of
//! the same versioned type, even if the current skep and QEMU start new machines with others.
//!
//! ```text
//! QEVM, version, 7, length, pc-q35-7.2, …     QEMU's stream, which begins with the type
//! ["-machine", "q35,memory-backend=ram", …]   the arguments of the QEMU that wrote it, as JSON
//! length, skepargs                            the length of these arguments, and a marker
//! ```
//!
//! QEMU only reads its own part. Numbers are big-endian, with 32 bits. The format of the stream is in QEMU's
//! `docs/devel/migration/main.rst`.

use std::{
    ffi::OsString,
    fs::File,
    io::{self, Read as _, Seek as _, SeekFrom, Write as _},
    path::Path,
};

use fs_err::OpenOptions;

const STREAM: &[u8; 4] = b"QEVM";
/// The section of a stream that contains the configuration, which begins with the machine type.
const CONFIGURATION: u8 = 7;
const MAGIC: &[u8; 8] = b"skepargs";
/// The longest name of a machine type, in bytes.
const NAME: usize = 256;
/// The longest list of arguments, in bytes.
const ARGUMENTS: usize = 1 << 20;

/// The options of QEMU that affect what a guest sees. All others concern files, sockets and networks of this host,
/// which can differ when the machine resumes.
const SEEN: [&str; 11] = [
    "-machine",
    "-nodefaults",
    "-no-user-config",
    "-display",
    "-accel",
    "-cpu",
    "-smp",
    "-m",
    "-serial",
    "-device",
    "-no-reboot",
];

/// The devices of a saved machine.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Devices {
    /// The versioned machine type: `pc-q35-7.2`.
    pub(super) kind: Option<String>,
    /// The arguments that affect what a guest sees. Empty if an earlier release saved the machine.
    arguments: Vec<String>,
}

impl Devices {
    /// Returns the devices of a QEMU that was started with `arguments`.
    pub(super) fn of<'a>(arguments: impl Iterator<Item = &'a str>) -> Self {
        let all: Vec<_> = arguments.map(str::to_owned).collect();
        let seen = split_options(&all).filter(|option| is_seen(&option[0]));
        Self { kind: None, arguments: seen.flatten().cloned().collect() }
    }

    /// Appends them to the saved state of the machine.
    pub(super) fn append_to(&self, saved: &Path) -> io::Result<()> {
        let arguments = serde_json::to_vec(&self.arguments)?;
        let length = u32::try_from(arguments.len()).map_err(io::Error::other)?;
        let all = [&arguments, &length.to_be_bytes()[..], MAGIC].concat();
        OpenOptions::new().append(true).open(saved)?.write_all(&all)
    }

    /// Reads the devices from the saved state of a machine. What the file does not contain stays empty.
    pub(super) fn read_from(saved: &Path) -> io::Result<Self> {
        let mut file = skep_read::open(saved)?;
        let kind = type_of(&mut file).unwrap_or_default();
        let arguments = arguments_of(&mut file).unwrap_or_default();
        Ok(Self { kind, arguments })
    }

    /// Returns the amount of memory, in bytes.
    pub(super) fn memory(&self) -> Option<u64> {
        let megabytes = self.value("-m")?.strip_suffix('M')?.parse::<u64>().ok()?;
        Some(megabytes << 20)
    }

    /// Whether the memory is a separate object, which can be in a file.
    pub(super) fn has_memory_object(&self) -> bool {
        self.value("-machine").is_none_or(|machine| machine.contains("memory-backend="))
    }

    /// Whether the guest takes commands on a serial port.
    pub(super) fn has_control_port(&self) -> bool {
        self.arguments.is_empty() || self.arguments.iter().any(|word| word == "chardev:control")
    }

    fn value(&self, name: &str) -> Option<&str> {
        let mut options = split_options(&self.arguments);
        options.find(|option| option[0] == name)?.get(1).map(String::as_str)
    }

    /// Changes `all`, the arguments for a new machine, so that they start one with these devices.
    pub(super) fn put_into(&self, all: Vec<OsString>) -> Vec<OsString> {
        let mut all = all;
        if !self.arguments.is_empty() {
            let own = split_options(&all).filter(|option| {
                !is_seen(&option[0]) && (option[0] != "-object" || self.has_memory_object())
            });
            let own: Vec<_> = own.flatten().cloned().collect();
            all = self.arguments.iter().map(OsString::from).chain(own).collect();
        }
        let machine = all.iter().position(|word| word == "-machine").map(|at| at + 1);
        if let (Some(kind), Some(value)) = (&self.kind, machine.and_then(|at| all.get_mut(at))) {
            let text = value.to_string_lossy().into_owned();
            let options =
                text.split_once(',').map_or(String::new(), |(_, more)| format!(",{more}"));
            *value = format!("{kind}{options}").into();
        }
        all
    }
}

fn is_seen<T: PartialEq<&'static str> + ?Sized>(option: &T) -> bool {
    SEEN.iter().any(|seen| option == seen)
}

/// Splits arguments into options, each with its value, if it has one.
fn split_options<T: AsRef<std::ffi::OsStr>>(arguments: &[T]) -> impl Iterator<Item = &[T]> {
    arguments.chunk_by(|_, next| !next.as_ref().as_encoded_bytes().starts_with(b"-"))
}

/// Reads the machine type from the beginning of a stream.
fn type_of(file: &mut File) -> io::Result<Option<String>> {
    let mut head = [0; 13];
    file.read_exact(&mut head)?;
    let length = u32::from_be_bytes([head[9], head[10], head[11], head[12]]) as usize;
    if head[..4] != STREAM[..] || head[8] != CONFIGURATION || length > NAME {
        return Ok(None);
    }
    let mut name = vec![0; length];
    file.read_exact(&mut name)?;
    Ok(String::from_utf8(name).ok())
}

fn arguments_of(file: &mut File) -> io::Result<Vec<String>> {
    let mut tail = [0; 12];
    file.seek(SeekFrom::End(-12))?;
    file.read_exact(&mut tail)?;
    let length = u32::from_be_bytes([tail[0], tail[1], tail[2], tail[3]]) as usize;
    if tail[4..] != MAGIC[..] || length > ARGUMENTS {
        return Ok(Vec::new());
    }
    let mut arguments = vec![0; length];
    file.seek(SeekFrom::End(-12 - i64::try_from(length).map_err(io::Error::other)?))?;
    file.read_exact(&mut arguments)?;
    Ok(serde_json::from_slice(&arguments)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The arguments of a release that could not suspend machines.
    const FIRST: &str = "-name guest=demo/worker1 -machine q35 -nodefaults -no-user-config -display none \
        -accel tcg,thread=multi -cpu max,-erms -smp 1 -m 768M -kernel /old/kernel -append x=y \
        -chardev file,id=console,append=on,path=/old/console -serial chardev:console \
        -mon chardev=monitor,mode=control -device virtio-blk-pci,drive=base,serial=skep-base \
        -device virtio-rng-pci -pidfile /old/pid -no-reboot -daemonize";

    const TODAY: &str = "-name guest=demo/worker1 -machine q35,memory-backend=ram -nodefaults -cpu other -smp 2 \
        -m 1024M -object memory-backend-ram,id=ram,size=1024M -kernel /new/kernel \
        -chardev socket,id=control,path=/new/control -serial chardev:control -device vmgenid,guid=auto \
        -no-reboot -incoming defer";

    fn words(text: &str) -> Vec<OsString> {
        text.split_whitespace().map(OsString::from).collect()
    }

    fn joined(words: &[OsString]) -> String {
        words.join(std::ffi::OsStr::new(" ")).into_string().unwrap()
    }

    #[test]
    fn a_machine_resumes_with_its_own_devices_and_current_files() {
        let mut devices = Devices::of(FIRST.split_whitespace());
        devices.kind = Some("pc-q35-7.2".into());
        assert_eq!(devices.memory(), Some(768 << 20));
        assert!(!devices.has_memory_object() && !devices.has_control_port());
        assert_eq!(
            joined(&devices.put_into(words(TODAY))),
            "-machine pc-q35-7.2 -nodefaults -no-user-config -display none -accel tcg,thread=multi \
             -cpu max,-erms -smp 1 -m 768M -serial chardev:console \
             -device virtio-blk-pci,drive=base,serial=skep-base -device virtio-rng-pci -no-reboot \
             -name guest=demo/worker1 -kernel /new/kernel \
             -chardev socket,id=control,path=/new/control -incoming defer"
        );
    }

    #[test]
    fn what_a_file_does_not_say_is_as_it_is_today() {
        let devices = Devices { kind: Some("pc-q35-10.0".into()), ..Devices::default() };
        let expected = TODAY.replace("q35,", "pc-q35-10.0,");
        let expected = expected.split_whitespace().collect::<Vec<_>>().join(" ");
        assert_eq!(joined(&devices.put_into(words(TODAY))), expected);
        assert_eq!(Devices::default().put_into(words(TODAY)), words(TODAY));
    }

    #[test]
    fn saved_memory_says_what_it_is_of() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("saved");
        let stream = [&b"QEVM\0\0\0\x03\x07\0\0\0\x0apc-q35-7.2"[..], &[0; 5000]].concat();
        fs_err::write(&path, stream).unwrap();
        let kind = Some("pc-q35-7.2".to_owned());
        let devices = Devices { kind: kind.clone(), arguments: Vec::new() };
        assert_eq!(Devices::read_from(&path).unwrap(), devices);
        let devices = Devices { kind, ..Devices::of(FIRST.split_whitespace()) };
        devices.append_to(&path).unwrap();
        assert_eq!(Devices::read_from(&path).unwrap(), devices);

        fs_err::write(&path, "QEVM").unwrap();
        assert_eq!(Devices::read_from(&path).unwrap(), Devices::default());
    }
}
