package io.leasehold.shedlock;

class RedisSuiteTest extends ProviderSuite {
    RedisSuiteTest() {
        super("redis");
    }
}
