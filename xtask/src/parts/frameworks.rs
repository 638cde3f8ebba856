//! The part that runs applications of FastAPI, Celery and Spring Boot on the installed wheel and jars.

use super::programs::text;
use super::{java, python};
use crate::Result;
use crate::context::Session;

const TESTS: &str = "testing/frameworks";

pub(super) fn run(session: &mut Session<'_>) -> Result<()> {
    let environment = tempfile::tempdir()?;
    if !python::install(session, environment.path())? || !java::install(session, &[])? {
        return Ok(());
    }
    let repository = text(&session.context.target().join(java::REPOSITORY));
    // The tests print their counts.
    let pytest = python::pytest(session, environment.path()).args([TESTS, "-rP"]);
    python::run_tests(session, &pytest.env("LEASEHOLD_TEST_MAVEN_REPOSITORY", repository))
}
