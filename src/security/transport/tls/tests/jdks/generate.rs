//! Random chains. A seed gives the same signed bytes each time; signatures may differ.

use kraftd_core::types::SplitMix;

use super::mutate::{mutate, pick};
use crate::pki::{SET, wrap};
use crate::transport::tls::tests::draft::*;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Only the forms that real CAs and tools write.
    Usual,
    /// Also rare and invalid values, in valid DER.
    Odd,
    /// With a change of the encoding before the signature is made, or rarely after.
    Mutated,
}

pub(super) struct Case {
    pub(super) kind: Kind,
    pub(super) chain: Vec<Der>,
    pub(super) trusted: Vec<Der>,
    /// Of the signed bytes.
    pub(super) checksum: u32,
}

const MAIL: &str = "1.2.840.113549.1.9.1";

struct Generator {
    rng: SplitMix,
    has_odd_values: bool,
    checksum: u32,
}

pub(super) fn generate(seed: u64, kind: Kind) -> Case {
    let mut rng = SplitMix::new(seed);
    let mut it = Generator {
        has_odd_values: kind == Kind::Odd || (kind == Kind::Mutated && rng.below(4) == 0),
        rng,
        checksum: 0,
    };
    // The root is 0, the peer is `last`. The certificate after the peer is unrelated.
    let last = pick(&mut it.rng, &[0, 1, 1, 1, 2, 2, 2, 2, 3, 3]);
    let has_unrelated = it.one_in(10);
    let any = it.rng.below(last as u64 + 1 + u64::from(has_unrelated)) as usize;
    let target = (kind == Kind::Mutated).then_some(if it.one_in(3) { last } else { any });
    let mut all: Vec<Der> = Vec::new();
    let mut above: Option<(Draft, &Key)> = None;
    for level in 0..=last + usize::from(has_unrelated) {
        let key = &KEYS[pick(&mut it.rng, &[0, 0, 0, 1, 1, 1, 2, 3])];
        let issuer = above.take().filter(|_| level <= last);
        let mut draft = it.draft(level, level == last, key, issuer);
        all.push(it.sign(&mut draft, target == Some(level)));
        above = Some((draft, key));
    }
    let unrelated = all.split_off(last + 1);
    let anchor = if it.one_in(8) { any.min(last) } else { 0 };
    let first_sent = usize::from(last > 0 && !it.one_in(4));
    let mut chain = Vec::from_iter(all[first_sent..].iter().rev().cloned().chain(unrelated));
    if it.one_in(6) {
        it.rng.shuffle(&mut chain[1..]);
    }
    Case {
        kind,
        chain,
        trusted: vec![all.swap_remove(anchor)],
        checksum: it.checksum,
    }
}

impl Generator {
    fn one_in(&mut self, count: u64) -> bool {
        self.rng.below(count) == 0
    }

    fn is_odd(&mut self, one_in: u64) -> bool {
        self.has_odd_values && self.one_in(one_in)
    }

    fn choose<T: Clone>(&mut self, usual: &[T], odd: &[T]) -> T {
        let all = if self.is_odd(6) { odd } else { usual };
        pick(&mut self.rng, all)
    }

    /// One of the words in `usual` or `odd`.
    fn word(&mut self, usual: &'static str, odd: &'static str) -> &'static str {
        let [usual, odd] = [usual, odd].map(|it| Vec::from_iter(it.split('|')));
        self.choose(&usual, &odd)
    }

    fn sign(&mut self, draft: &mut Draft, is_mutated: bool) -> Der {
        let rng = &mut SplitMix::new(self.rng.next_u64());
        let place = is_mutated.then_some(rng.below(32));
        let extension = rng.below(draft.extensions.len().max(1) as u64) as usize;
        let field = match place {
            Some(0) => Some(&mut draft.version),
            Some(1) => Some(&mut draft.serial),
            Some(2 | 3) => Some(&mut draft.algorithm),
            Some(4 | 5) => Some(&mut draft.issuer),
            Some(6 | 7) => Some(&mut draft.validity),
            Some(8..=13) => Some(&mut draft.subject),
            Some(14 | 15) => Some(&mut draft.key),
            Some(16..=27) => draft.extensions.get_mut(extension),
            _ => None,
        };
        let is_changed = field.map(|it| *it = mutate(it, rng)).is_some();
        let mut body = draft.body();
        if !is_changed && matches!(place, Some(..30)) {
            body = mutate(&body, rng);
        }
        self.checksum = crc32c::crc32c_append(self.checksum, &body);
        let (algorithm, signature) = (&draft.algorithm, draft.signature(&body));
        match place {
            Some(30) => seq(&[&body, &mutate(algorithm, rng), &signature]),
            Some(31) => {
                // Signatures are random, so a mutation can write the byte that was there.
                let mut tries = (0..32).map(|_| draft.signature(&body));
                let changed = tries.find_map(|valid| {
                    Some(mutate(&valid, &mut rng.clone())).filter(|it| *it != valid)
                });
                seq(&[&body, algorithm, &changed.unwrap_or(signature)])
            }
            _ => seq(&[&body, algorithm, &signature]),
        }
    }

    fn draft(
        &mut self,
        level: usize,
        is_peer: bool,
        key: &'static Key,
        issuer: Option<(Draft, &'static Key)>,
    ) -> Draft {
        let subject = self.subject(level, is_peer);
        let mut draft = Draft::new(subject.clone(), subject);
        let signer = issuer.as_ref().map_or(key, |it| it.1);
        let (scheme, algorithm) = pick(&mut self.rng, &signer.schemes);
        (draft.signer, draft.algorithm) = ((signer, scheme), algorithm);
        draft.key.clone_from(&key.public);
        let serials: [&[u8]; 4] = [&[1], &[0], &[0x9a; 8], &[0x3c; 20]];
        draft.serial = wrap(2, self.choose(&serials, &[&[0, 0, 1], &[0x7f; 40]]));
        let times = [
            self.word(
                "200101000000Z|19991231235959Z",
                "2001010000Z|490101000000Z|200230000000Z",
            ),
            self.word(
                "491231235959Z|99991231235959Z|21200101000000Z",
                "210101000000Z|500101000000Z|21200101000000.5Z|491231235959+0100",
            ),
        ];
        let is_short = |it: &str| it.find(|it: char| !it.is_ascii_digit()) < Some(14);
        let [start, end] = times.map(|it| wrap(24 - u8::from(is_short(it)), it.as_bytes()));
        draft.validity = seq(&[&start, &end]);
        if let Some((above, _)) = &issuer {
            draft.issuer.clone_from(&above.subject);
            if self.is_odd(15) {
                draft.issuer = self.subject(level - 1, false);
            }
            if self.is_odd(30) {
                draft.subject.clone_from(&draft.issuer);
            }
        }
        if self.one_in(30) {
            draft.unique_ids = vec![0x81, 2, 0, 1, 0x82, 2, 0, 2];
        } else if (level == 0 || is_peer || self.is_odd(4)) && self.one_in(12) {
            draft.version.clear();
            return draft;
        }
        self.add_roles(&mut draft, level, is_peer);
        self.add_ids(&mut draft, level, issuer.as_ref().map(|it| &it.0));
        self.add_policies(&mut draft, is_peer);
        self.rng.shuffle(&mut draft.extensions);
        if self.is_odd(40) {
            draft.version = wrap(0xa0, &[2, 1, pick(&mut self.rng, &[0, 1, 3])]);
        }
        draft
    }

    fn string(&mut self, id: &str, text: &str) -> Der {
        match self.choose(&[12, 12, 12, 12, 19, 19, 20, 30], &[22, 26, 27, 28]) {
            30 => attribute(id, 30, &bmp(text)),
            28 => {
                let bytes = text.chars().flat_map(|it| u32::from(it).to_be_bytes());
                attribute(id, 28, &Vec::from_iter(bytes))
            }
            20 => attribute(id, 20, &Vec::from_iter(text.chars().map(|it| it as u8))),
            tag => attribute(id, tag, text.as_bytes()),
        }
    }

    fn subject(&mut self, level: usize, is_peer: bool) -> Der {
        let common = match is_peer {
            true => self.word(
                "node1.kafka.test|node1.kafka.test|admin|svc_kafka|Jürgen Müller|Doe, J. <j+k>",
                "*.kafka.test|*.*.test|NODE1.kafka.test|10.1.2.3|10.1.2|010.1.2.3|::1|a.other.test\
                 | admin |#1|a\0b|𝄞||node1.kafka.test.",
            ),
            false => ["Root CA", "Policy CA", "Issuing CA", "Other CA", "Last CA"][level],
        };
        let organization = self.word("Test", "TEST| Test|Test\t|Ｔｅｓｔ|Other");
        let mut parts = vec![wrap(SET, &self.string(O, organization))];
        for _ in 0..self.rng.below(3) {
            let usual = [
                part("2.5.4.6", 19, b"DE"),
                part("0.9.2342.19200300.100.1.25", 22, b"corp"),
                part(MAIL, 22, b"ops@kafka.test"),
                part("2.5.4.5", 19, b"HRB 1"),
                part("2.5.4.11", UTF8, "Zürich 東京".as_bytes()),
            ];
            let odd = [
                part("2.5.4.45", 3, &[0, 7]),
                part("2.5.4.16", 0x30, &wrap(UTF8, b"Main St")),
                part("2.25.329800735698586629295641978511506172918", UTF8, b"x"),
                part(MAIL, UTF8, b"ops@other.test"),
                part(CN, UTF8, HOST.as_bytes()),
            ];
            parts.push(self.choose(&usual, &odd));
        }
        let mut last = vec![self.string(CN, common)];
        if self.one_in(8) {
            let id = self.word("0.9.2342.19200300.100.1.1", CN);
            last.push(self.string(id, "u1"));
            self.rng.shuffle(&mut last);
        }
        parts.push(wrap(SET, &last.concat()));
        if self.is_odd(25) {
            parts.clear();
        }
        seq(&[&parts.concat()])
    }

    fn add(&mut self, draft: &mut Draft, id: &str, is_critical: bool, value: &[u8]) {
        let is_critical = is_critical != self.is_odd(25);
        draft
            .extensions
            .push(match !is_critical && self.one_in(20) {
                true => seq(&[&oid(id), &[1, 1, 0], &wrap(4, value)]),
                false => extension(id, is_critical, value),
            });
    }

    /// Adds what the certificate may sign, be used for and be called.
    fn add_roles(&mut self, draft: &mut Draft, level: usize, is_peer: bool) {
        if !is_peer || self.one_in(2) {
            let (ca, no_ca) = ([1, 1, 0xff], [1, 1, 0]);
            let limited = |length: usize| seq(&[&ca, &[2, 1, length as u8]]);
            let value = match is_peer {
                true => self.choose(&[seq(&[]), seq(&[&no_ca]), seq(&[&ca])], &[limited(0)]),
                false => self.choose(&[seq(&[&ca]), limited(4 - level)], &[limited(0), seq(&[])]),
            };
            let is_critical = !self.one_in(4);
            self.add(draft, "2.5.29.19", is_critical, &value);
        }
        if !self.one_in(3) {
            let usual: [&[u8]; 2] = match is_peer {
                true => [&[5, 0xa0], &[7, 0x80]],
                false => [&[1, 0x86], &[7, 6, 0]],
            };
            let bits = self.choose(&usual, &[&[5, 0x20], &[0], &[3, 0x84], &[0, 0xff]]);
            self.add(draft, "2.5.29.15", true, &wrap(3, bits));
        }
        if self.one_in(if is_peer { 2 } else { 8 }) {
            let ids = self.word(
                "1.3.6.1.5.5.7.3.1 1.3.6.1.5.5.7.3.2|1.3.6.1.5.5.7.3.2|1.3.6.1.5.5.7.3.1",
                "2.5.29.37.0|1.3.6.1.5.5.7.3.3|2.16.840.1.113730.4.1",
            );
            let ids = Vec::from_iter(ids.split(' ').map(oid));
            self.add(draft, "2.5.29.37", false, &seq(&[&ids.concat()]));
        }
        if is_peer && self.one_in(10) {
            let kind = self.choose(&[0xc0], &[0x80, 0x40]);
            self.add(draft, "2.16.840.1.113730.1.1", false, &[3, 2, 6, kind]);
        }
        if is_peer != self.one_in(6) {
            let count = self.rng.below(4) + u64::from(!self.is_odd(10));
            let names = Vec::from_iter((0..count).map(|_| self.alternative_name()));
            let is_critical = draft.subject.len() == 2 || self.one_in(10);
            self.add(draft, "2.5.29.17", is_critical, &seq(&[&names.concat()]));
        }
        if !is_peer && self.one_in(3) {
            let mut lists = Vec::new();
            for tag in pick(
                &mut self.rng,
                &[&[0xa0][..], &[0xa0], &[0xa1], &[0xa0, 0xa1]],
            ) {
                let count = 1 + self.rng.below(3);
                let bases = (0..count).flat_map(|_| seq(&[&self.constraint(*tag == 0xa0)]));
                lists.extend(wrap(*tag, &Vec::from_iter(bases)));
            }
            let is_critical = !self.one_in(4);
            self.add(draft, "2.5.29.30", is_critical, &seq(&[&lists]));
        }
    }

    fn alternative_name(&mut self) -> Der {
        match self.rng.below(12) {
            0..=5 => dns(self.word(
                "node1.kafka.test|node1.kafka.test|*.kafka.test|node_2.kafka.test",
                "*.*.test|n*.kafka.test|node1.*.test|NODE1.KAFKA.TEST||a.other.test|ü.kafka.test|*",
            )),
            6 | 7 => {
                let odd: [&[u8]; 4] = [&[127, 0, 0, 1], &[0; 16], &[10, 1, 2, 3, 0], &[0xff; 8]];
                wrap(0x87, self.choose(&[&[10, 1, 2, 3][..]], &odd))
            }
            8 => wrap(
                0x81,
                self.word("ops@kafka.test", "a@|kafka.test|a@b@other.test")
                    .as_bytes(),
            ),
            9 => {
                let uri = self.word(
                    "spiffe://a.kafka.test/ns/a|https://u@a.kafka.test:1/b?c=%20#d",
                    "urn:a b|urn:uuid:1|a.kafka.test|s://a_b.kafka.test|s://[::1]:1/|s://a.test./",
                );
                wrap(0x86, uri.as_bytes())
            }
            10 => {
                let id = self.word("1.3.6.1.4.1.311.20.2.3", "2.5.29.19|1.3.6.1.5.5.7.8.7");
                wrap(
                    0xa0,
                    &[oid(id), wrap(0xa0, &wrap(UTF8, b"a@corp"))].concat(),
                )
            }
            _ => self.choose(
                &[wrap(0xa4, &name("other")), wrap(0x88, &[0x2a, 3])],
                &[wrap(0xa4, &seq(&[])), wrap(0xa3, &[5, 0]), wrap(0xa5, &[])],
            ),
        }
    }

    fn constraint(&mut self, is_permitted: bool) -> Der {
        let (usual, network, organization) = match is_permitted {
            true => ("kafka.test|.kafka.test|test", 10, "Test"),
            false => ("other.test|.example", 192, "Other"),
        };
        let domain = self.word(
            usual,
            "kafka.test|.kafka.test|node1.kafka.test|other.test||admin",
        );
        match self.rng.below(8) {
            0..=3 => dns(domain),
            4 => {
                let odd: [&[u8]; 4] = [
                    &[0; 8],
                    &[0; 32],
                    &[10, 1, 2, 3],
                    &[10, 1, 0, 0, 255, 0, 0, 0],
                ];
                wrap(
                    0x87,
                    self.choose(&[&[network, 0, 0, 0, 255, 0, 0, 0][..]], &odd),
                )
            }
            5 => wrap(0x81, domain.as_bytes()),
            6 => wrap(0x86, domain.as_bytes()),
            _ => {
                let text = self.word(organization, "Test|test|Ｔｅｓｔ|Other");
                wrap(0xa4, &seq(&[&part(O, UTF8, text.as_bytes())]))
            }
        }
    }

    /// Adds key ids, and extensions that no check needs.
    fn add_ids(&mut self, draft: &mut Draft, level: usize, issuer: Option<&Draft>) {
        if !self.one_in(3) {
            self.add(
                draft,
                "2.5.29.14",
                false,
                &wrap(4, &[0xd0 + level as u8; 8]),
            );
        }
        if let Some(issuer) = issuer.filter(|_| !self.one_in(3)) {
            let mut fields = wrap(0x80, &[self.choose(&[0xcf + level as u8], &[0xee]); 8]);
            if self.one_in(4) {
                fields.extend(wrap(0xa1, &wrap(0xa4, &issuer.issuer)));
                let serial = issuer.serial.get(2..).unwrap_or_default();
                fields.extend(wrap(0x82, self.choose(&[serial], &[&[9]])));
            }
            self.add(draft, "2.5.29.35", false, &seq(&[&fields]));
        }
        let url = wrap(0x86, b"ldap:///CN=Issuing CA,DC=corp?cACertificate");
        let others = [
            ("2.5.29.31", seq(&[&seq(&[&wrap(0xa0, &wrap(0xa0, &url))])])),
            (
                "1.3.6.1.5.5.7.1.1",
                seq(&[&seq(&[&oid("1.3.6.1.5.5.7.48.2"), &url])]),
            ),
            ("1.3.6.1.4.1.311.20.2", wrap(30, &bmp("WebServer"))),
            ("1.3.6.1.4.1.57264.1.1", b"no DER".to_vec()),
            (
                "2.16.840.1.113730.1.13",
                wrap(22, b"OpenSSL Generated Certificate"),
            ),
        ];
        if self.one_in(3) {
            let (id, value) = pick(&mut self.rng, &others);
            self.add(draft, id, false, &value);
        }
    }

    fn add_policies(&mut self, draft: &mut Draft, is_peer: bool) {
        if self.one_in(if self.has_odd_values { 2 } else { 4 }) {
            let id = oid(self.word("1.2.3|1.2.3|2.5.29.32.0", "1.2.4"));
            let statement = seq(&[&attribute("1.3.6.1.5.5.7.2.1", 22, b"http://pki.test/cps")]);
            let qualifiers = pick(&mut self.rng, &[&statement[..], &[]]);
            self.add(draft, "2.5.29.32", false, &seq(&[&seq(&[&id, qualifiers])]));
        }
        let skip = self.rng.below(3) as u8;
        if (!is_peer || self.is_odd(2)) && self.one_in(10) {
            let tag = pick(&mut self.rng, &[0x80, 0x80, 0x81]);
            self.add(draft, "2.5.29.36", true, &seq(&[&[tag, 1, skip]]));
        }
        if !is_peer && self.one_in(15) {
            self.add(draft, "2.5.29.54", true, &[2, 1, skip]);
        }
        if !is_peer && self.one_in(15) {
            let to = oid(self.word("1.2.4", "2.5.29.32.0|1.2.3"));
            self.add(
                draft,
                "2.5.29.33",
                true,
                &seq(&[&seq(&[&oid("1.2.3"), &to])]),
            );
        }
    }
}
