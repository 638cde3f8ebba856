package io.leasehold.shedlock;

import org.junit.jupiter.api.Tag;

@Tag("full")
class RedisSuiteTest extends ProviderSuite {
    RedisSuiteTest() {
        super("redis");
    }
}
