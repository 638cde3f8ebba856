package io.leasehold.shedlock;

class SqliteSuiteTest extends ProviderSuite {
    SqliteSuiteTest() {
        super("sqlite");
    }
}
