//! The filters of DescribeAcls and DeleteAcls.

use kafka_protocol::messages::DescribeAclsRequest;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;

use crate::image::Acl;

/// An ACL filter. A name, principal or host of `None` matches every ACL.
#[derive(Clone, Copy, Debug)]
pub(super) struct Filter<'a> {
    resource_type: i8,
    resource_name: Option<&'a str>,
    pattern_type: i8,
    principal: Option<&'a str>,
    host: Option<&'a str>,
    operation: i8,
    permission_type: i8,
}

macro_rules! filter_from_request {
    ($request:ty) => {
        impl<'a> From<&'a $request> for Filter<'a> {
            fn from(filter: &'a $request) -> Self {
                Self {
                    resource_type: code_or_unknown(filter.resource_type_filter, RESOURCE_TYPE_MAX),
                    resource_name: filter.resource_name_filter.as_deref(),
                    pattern_type: code_or_unknown(filter.pattern_type_filter, PATTERN_TYPE_MAX),
                    principal: filter.principal_filter.as_deref(),
                    host: filter.host_filter.as_deref(),
                    operation: code_or_unknown(filter.operation, OPERATION_MAX),
                    permission_type: code_or_unknown(filter.permission_type, PERMISSION_TYPE_MAX),
                }
            }
        }
    };
}

filter_from_request!(DescribeAclsRequest);
filter_from_request!(DeleteAclsFilter);

impl<'a> Filter<'a> {
    /// Kafka's error message if the filter has an enum value that Kafka does not know.
    pub(super) fn why_invalid(&self) -> Option<&'static str> {
        if [self.resource_type, self.pattern_type].contains(&UNKNOWN) {
            return Some("Unknown patternFilter.");
        }
        let has_unknown_entry = [self.operation, self.permission_type].contains(&UNKNOWN);
        has_unknown_entry.then_some("Unknown entryFilter.")
    }

    /// The type and the name of the resource, if only the ACLs of that one resource can match.
    pub(super) fn single_resource(&self) -> Option<(i8, &'a str)> {
        // MATCH also finds the prefixed and wildcard ACLs that apply to the name.
        if self.resource_type == ANY || self.pattern_type == MATCH {
            return None;
        }
        self.resource_name.map(|name| (self.resource_type, name))
    }

    pub(super) const fn principal(&self) -> Option<&'a str> {
        self.principal
    }

    /// The type and the name of each resource whose ACLs can match; `None` if that is any name.
    pub(super) fn resources(&self) -> Option<impl Iterator<Item = (i8, &'a str)> + use<'a>> {
        let name = self.resource_name?;
        let types = match self.resource_type {
            ANY => UNKNOWN..=RESOURCE_TYPE_MAX,
            own => own..=own,
        };

        // MATCH also finds the prefixed and wildcard ACLs that apply to the name.
        let is_match = self.pattern_type == MATCH;
        let shorter = if is_match { name } else { "" };
        let prefixes = shorter.char_indices().map(move |(end, _)| &name[..end]);
        let wildcard = (is_match && !name.starts_with('*')).then_some("*");
        let names = prefixes.chain([name]).chain(wildcard);

        Some(types.flat_map(move |kind| names.clone().map(move |name| (kind, name))))
    }

    pub(super) fn matches(&self, acl: &Acl) -> bool {
        let code_matches =
            |filter_value: i8, acl_value: i8| filter_value == ANY || filter_value == acl_value;
        let text_matches = |filter_value: Option<&str>, acl_value: &str| {
            filter_value.is_none_or(|filter_value| filter_value == acl_value)
        };
        code_matches(self.resource_type, acl.resource_type)
            && self.matches_name(acl)
            && text_matches(self.principal, &acl.principal)
            && text_matches(self.host, &acl.host)
            && code_matches(self.operation, acl.operation)
            && code_matches(self.permission_type, acl.permission_type)
    }

    fn matches_name(&self, acl: &Acl) -> bool {
        let accepts_pattern_type = [ANY, MATCH, acl.pattern_type].contains(&self.pattern_type);
        if !accepts_pattern_type {
            return false;
        }

        match self.resource_name {
            None => true,
            Some(name) if self.pattern_type == MATCH => acl.matches_name(name),
            Some(name) => name == acl.resource_name,
        }
    }
}

/// The code that stands for any value that Kafka's ACL enums do not define.
pub(super) const UNKNOWN: i8 = 0;

/// The code with which a filter matches every value.
pub(super) const ANY: i8 = 1;

/// The pattern type with which a filter matches every ACL that applies to its resource name.
pub(super) const MATCH: i8 = 2;

// The highest code in each of Kafka's ACL enums.
pub(super) const RESOURCE_TYPE_MAX: i8 = 7;

pub(super) const PATTERN_TYPE_MAX: i8 = 4;

pub(super) const OPERATION_MAX: i8 = 15;

pub(super) const PERMISSION_TYPE_MAX: i8 = 3;

/// The code of an enum as Kafka reads it: a code outside of its range becomes [`UNKNOWN`].
pub(super) const fn code_or_unknown(code: i8, max_code: i8) -> i8 {
    if code < ANY || code > max_code {
        UNKNOWN
    } else {
        code
    }
}
