//! All voters and brokers of a secured cluster lose their power, and the last leader loses its
//! newest writes.

mod endings;
mod hanging;
mod powered;
mod series;
mod waiting;
