//! The control request for a server's full report on itself.

use std::sync::Arc;

use tokio::task::spawn_blocking;
use zooid_health::{FullReport, ReportRequest};

use super::operation::{Caller, Operation};
use crate::Server;
use crate::admin::self_report;

impl Operation for ReportRequest {
    const NAME: &'static str = ReportRequest::OPERATION;
    type Reply = FullReport;

    fn audit(&self) -> Option<String> {
        None
    }

    async fn run(self, server: &Arc<Server>, _: &Caller) -> Result<FullReport, String> {
        server.await_current_status().await;
        let server = server.clone();
        // Some metrics are read from files.
        let report = spawn_blocking(move || self_report::full(&server, &self)).await;
        report.map_err(|error| error.to_string())
    }
}
