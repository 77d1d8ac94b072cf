//! Runs the method of a restore on a member, which keeps its configuration and its layout.
mod member_files;
mod method;
