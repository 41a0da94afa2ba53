//! The search and the filters of the page.
