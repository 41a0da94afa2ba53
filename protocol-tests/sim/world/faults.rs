//! Random faults.

use super::event::Fault;
use super::{Event, Phase, World};

impl World {
    /// Schedules the first fault of each kind.
    pub(super) fn start_faults(&mut self) {
        for fault in [
            Fault::Crash,
            Fault::Power,
            Fault::Pause,
            Fault::Cut,
            Fault::Flap,
            Fault::Damage,
            Fault::Disk,
            Fault::Resign,
            Fault::Change,
            Fault::Broker,
        ] {
            self.schedule(fault);
        }
    }

    fn schedule(&mut self, fault: Fault) {
        let faults = self.config.faults;
        let every = match fault {
            Fault::Crash => faults.crash,
            Fault::Power => faults.power,
            Fault::Pause => faults.pause,
            Fault::Cut => faults.cut,
            Fault::Flap => faults.flap,
            Fault::Damage => faults.damage,
            Fault::Resign => faults.resign,
            Fault::Change => faults.change,
            Fault::Disk => faults.disk,
            Fault::Broker => self.config.cluster.broker_fault,
        };
        if every > 0 {
            let after = 1 + self.rng.faults.below(2 * every);
            self.at(after, Event::Fault(fault));
        }
    }

    pub(super) fn any_host(&mut self) -> usize {
        self.rng.faults.below(self.hosts.len() as u64) as usize
    }

    pub(super) fn fault(&mut self, fault: Fault) {
        if self.phase != Phase::Faults {
            return;
        }
        match fault {
            Fault::Crash => {
                let at = self.any_host();
                self.crash(at);
            }
            Fault::Power => {
                let all = self.rng.faults.below(3) == 0;
                self.count("power failure");
                for at in 0..self.hosts.len() {
                    if all || self.rng.faults.below(2) == 0 {
                        self.power_off(at);
                    }
                }
            }
            Fault::Pause => {
                let at = self.any_host();
                self.pause(at);
            }
            Fault::Cut => self.cut_links(),
            Fault::Flap => {
                let open = self.open_links(|_, _| true);
                let at = self.rng.faults.below(open.len() as u64) as usize;
                if let Some((from, name, number)) = open.get(at).copied() {
                    self.count("connection closed");
                    self.at(0, Event::Closed(from, name, number));
                }
            }
            Fault::Damage => self.random_damage(),
            Fault::Resign => {
                if let Some(at) = self.running_leader() {
                    self.count("active controller resigned");
                    self.resign(at);
                    self.may_crash_unseen();
                }
            }
            Fault::Change => self.change_voters(),
            Fault::Disk => {
                let at = self.any_host();
                self.fail_disk(at);
            }
            Fault::Broker => self.broker_fault(),
        }
        self.schedule(fault);
    }

    /// Loses messages between some nodes for a while. Replaces the previous network fault.
    fn cut_links(&mut self) {
        let nodes = self.hosts.len();
        self.clear_cuts();
        let one = self.any_host();
        let other = self.any_host();
        let sides: Vec<bool> = (0..nodes).map(|_| self.rng.faults.below(2) == 0).collect();
        let (what, is_cut): (_, Box<dyn Fn(usize, usize) -> bool>) = match self.rng.faults.below(6)
        {
            0 => (
                "messages lost in one direction",
                Box::new(move |a, b| a == one && b == other),
            ),
            1 => ("a node sends nothing", Box::new(move |a, _| a == one)),
            2 => ("a node receives nothing", Box::new(move |_, b| b == one)),
            3 => (
                "a node is isolated",
                Box::new(move |a, b| a == one || b == one),
            ),
            4 => (
                "network split in two",
                Box::new(move |a, b| sides[a] != sides[b]),
            ),
            _ => (
                "network split, with a bridge",
                Box::new(move |a, b| a != one && b != one && sides[a] != sides[b]),
            ),
        };
        self.count(what);
        let time = self.now;
        self.trace
            .line(time, "network", format_args!("{what}: {one} {other}"));
        for (a, cuts) in self.cuts.iter_mut().enumerate().take(nodes) {
            for (b, cut) in cuts.iter_mut().enumerate().take(nodes) {
                *cut = a != b && is_cut(a, b);
            }
        }
        let lasts = self.config.cut_ms.draw(&mut self.rng.faults);
        self.at(lasts, Event::CutEnds(self.cut));
    }

    pub(super) fn clear_cuts(&mut self) {
        self.cut += 1;
        for row in &mut self.cuts {
            row.fill(false);
        }
    }

    pub(super) fn end_cut(&mut self, cut: u64) {
        if cut == self.cut {
            self.trace.line(self.now, "network", format_args!("whole"));
            self.clear_cuts();
        }
    }
}
