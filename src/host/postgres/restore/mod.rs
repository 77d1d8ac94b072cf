//! Runs the method of a restore on a member, which keeps its configuration and its layout.
mod listing;
mod member_files;
mod method;
