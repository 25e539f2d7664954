//! Tests that need the programs which build guest systems, or a file system with sparse files.

mod disks;
mod import;
mod vm;
