//! The `members` and `arbiter` commands.
pub(crate) mod add;
pub(crate) mod change;
pub(crate) mod check;
pub(crate) mod list;
pub(crate) mod move_address;
pub(crate) mod rekey;
