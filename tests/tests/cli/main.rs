//! The command line, without machines: what is refused, with which message, and which exit
//! code. Every test has its own store and an engine that does not exist, or a fake one.

mod archives;
mod bad_certificates;
mod clusters;
mod completion;
mod counts;
mod docker_machine;
mod drivers;
mod engines;
mod fake_engine;
mod flags;
mod futures;
mod help;
mod hostile;
mod images;
mod import;
mod imports;
mod log;
mod machines;
mod mistaken;
mod names;
mod partial;
mod releases;
mod secrets;
mod selection;
mod signals;
mod stacks;
mod store_files;
mod streams;
mod swarms;
mod values;
mod virtualbox;
mod virtualbox_recorded;
