//! Tests the web view in Chromium.
mod browser;
mod web_view;
