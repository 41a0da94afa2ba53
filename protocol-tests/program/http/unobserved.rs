//! What the page shows of periods and facts that it has not observed.
