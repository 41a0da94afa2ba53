//! The undo on the page.
