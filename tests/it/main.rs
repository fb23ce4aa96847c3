//! Integration tests: of the real binary as a user starts it, of the library as a program uses it,
//! and of rules about the sources.

#[allow(dead_code, unused_imports, reason = "the crash tests and the benches use the rest")]
#[path = "../support/mod.rs"]
mod support;
mod raw_http;

mod aliases;
mod assets;
mod audio;
mod bad_input;
mod called;
mod data_directory;
mod command_line;
mod compiler;
mod confinement;
mod cost;
mod courier;
mod dashboard;
mod docs;
mod files;
mod forms;
mod full_disk;
mod gate;
mod generator;
mod guests;
mod hostile;
mod isolation;
mod hub;
mod image;
mod javascript;
mod job;
mod key;
mod limits;
mod market;
mod onnx;
mod models;
mod modules;
mod mutations;
mod packaging;
mod page;
mod pipes;
mod paid_routes;
mod prices;
mod priority;
mod profile;
mod proofs;
mod queue;
mod releases;
mod remote;
mod runner;
mod runs;
mod scripts;
mod active_runs;
mod security;
mod service;
mod split;
mod startup;
mod store;
mod tidy;
mod tutorial;
mod interruptions;
mod verify;
mod wasi;
