//! The times that people type, on the page and in commands.
