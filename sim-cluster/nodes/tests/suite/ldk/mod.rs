//! The LDK node as a program.

mod cli;
mod nodes;
