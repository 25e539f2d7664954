//! A static program for Linux: `start NAME=VALUE PROGRAM ARGUMENT…` runs a program with only that variable, as `env -i`
//! does, or exits with 127.
//!
//! A health check inherits the variables of its container. With an image's `LD_PRELOAD`, the node's loader would load
//! libraries for another C library, and fail before any script could unset it. Nodes have no static `env`, and skep's own
//! program may be for another system, so the few instructions are written out here.

/// At the entry point, the stack has the number of arguments, and then their addresses.
const X86_64: [&[u8]; 11] = [
    &[0x58, 0x58, 0x58],   // pop rax (three times)   the variable
    &[0x48, 0x89, 0xe6],   // mov rsi, rsp            the arguments
    &[0x48, 0x8b, 0x3e],   // mov rdi, [rsi]          the program
    &[0x6a, 0x00],         // push 0
    &[0x50],               // push rax
    &[0x48, 0x89, 0xe2],   // mov rdx, rsp            the environment
    &[0xb8, 59, 0, 0, 0],  // mov eax, 59             execve
    &[0x0f, 0x05],         // syscall
    &[0xbf, 127, 0, 0, 0], // mov edi, 127
    &[0xb8, 60, 0, 0, 0],  // mov eax, 60             exit
    &[0x0f, 0x05],         // syscall
];

const AARCH64: [u32; 10] = [
    0xf940_0be3, // ldr x3, [sp, 16]    the variable
    0x9100_63e1, // add x1, sp, 24      the arguments
    0xf940_0020, // ldr x0, [x1]        the program
    0xa900_7fe3, // stp x3, xzr, [sp]
    0x9100_03e2, // mov x2, sp          the environment
    0xd280_1ba8, // mov x8, 221         execve
    0xd400_0001, // svc 0
    0xd280_0fe0, // mov x0, 127
    0xd280_0ba8, // mov x8, 93          exit
    0xd400_0001, // svc 0
];

/// The address at which the whole file is mapped.
const BASE: u64 = 0x40_0000;

/// The size of the file header and two program headers.
const HEADERS: u64 = 64 + 2 * 56;

/// Returns the file for a processor as `uname -m` names it. The format is that of elf(5).
pub(super) fn build_launcher(processor: &str) -> Option<Vec<u8>> {
    let (machine, code) = match processor {
        "x86_64" => (62, X86_64.concat()),
        "aarch64" => (183, AARCH64.map(u32::to_le_bytes).concat()),
        _ => return None,
    };
    let size = HEADERS + code.len() as u64;
    let mut file = b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0".to_vec();
    let mut write = |width: usize, numbers: &[u64]| {
        file.extend(numbers.iter().flat_map(|number| number.to_le_bytes().into_iter().take(width)));
    };
    write(2, &[2, machine]); // ET_EXEC, e_machine
    write(4, &[1]); // e_version
    write(8, &[BASE + HEADERS, 64, 0]); // e_entry, e_phoff, e_shoff
    write(4, &[0]); // e_flags
    write(2, &[64, 56, 2, 0, 0, 0]); // e_ehsize, e_phentsize, e_phnum, no sections
    write(4, &[1, 5]); // PT_LOAD, readable and executable
    write(8, &[0, BASE, BASE, size, size, 0x1_0000]); // offset, addresses, sizes, alignment
    write(4, &[0x6474_e551, 6]); // PT_GNU_STACK, not executable
    write(8, &[0; 6]);
    file.extend(code);
    Some(file)
}
