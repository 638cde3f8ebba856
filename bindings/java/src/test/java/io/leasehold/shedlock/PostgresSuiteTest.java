package io.leasehold.shedlock;

class PostgresSuiteTest extends ProviderSuite {
    PostgresSuiteTest() {
        super("postgres");
    }
}
