package io.leasehold.shedlock;

import org.junit.jupiter.api.Tag;

@Tag("full")
class PostgresSuiteTest extends ProviderSuite {
    PostgresSuiteTest() {
        super("postgres");
    }
}
