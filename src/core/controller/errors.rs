//! The errors with which many handlers reject a request, or one item in it.

use crate::types::{ApiError, ErrorCode};

pub(super) fn invalid_request(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

pub(super) fn invalid_config(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidConfig, message)
}

pub(super) fn policy_violation(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::PolicyViolation, message)
}
