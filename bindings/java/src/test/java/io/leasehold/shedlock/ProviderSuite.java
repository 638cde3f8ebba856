package io.leasehold.shedlock;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatCode;

import io.leasehold.Leasehold;
import io.leasehold.Snapshot;
import io.leasehold.support.Await;
import io.leasehold.support.Environment;
import net.javacrumbs.shedlock.core.ExtensibleLockProvider;
import net.javacrumbs.shedlock.test.support.AbstractExtensibleLockProviderIntegrationTest;
import org.junit.jupiter.api.AfterEach;

/** ShedLock's own tests of a provider, unchanged. Some use fixed names, so each has its own namespace. */
abstract class ProviderSuite extends AbstractExtensibleLockProviderIntegrationTest {
    private final Leasehold client;
    private final Leasehold other;
    private final LeaseholdLockProvider provider;

    ProviderSuite(String scheme) {
        Leasehold.Builder builder = Leasehold.builder().url(Environment.url(scheme)).namespace(Environment.newName());
        client = builder.connect();
        other = builder.connect();
        provider = LeaseholdLockProvider.builder(client).noOldProvider().build();
    }

    @AfterEach
    void disconnect() {
        client.close();
        other.close();
    }

    @Override
    protected ExtensibleLockProvider getLockProvider() {
        return provider;
    }

    @Override
    protected void assertLocked(String name) {
        Snapshot snapshot = other.inspect(name);
        assertThat(isFree(snapshot)).as("%s", snapshot).isFalse();
    }

    /** Waits, because the release at a deadline runs in the background. {@link ProviderTest} checks unlock exactly. */
    @Override
    protected void assertUnlocked(String name) {
        assertThatCode(() -> Await.until(() -> isFree(other.inspect(name)))).doesNotThrowAnyException();
    }

    private static boolean isFree(Snapshot snapshot) {
        return snapshot.holders().isEmpty() && snapshot.cooldown().isEmpty();
    }
}
