package io.leasehold.shedlock;

import org.junit.jupiter.api.Tag;

@Tag("full")
class SqliteSuiteTest extends ProviderSuite {
    SqliteSuiteTest() {
        super("sqlite");
    }
}
