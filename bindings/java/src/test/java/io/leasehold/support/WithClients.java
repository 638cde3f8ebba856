package io.leasehold.support;

import io.leasehold.Leasehold;
import io.leasehold.Snapshot;
import java.nio.file.Path;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.io.TempDir;

/** Gives each test two clients of a new SQLite store. The second stands for another process. */
public abstract class WithClients {
    @TempDir
    protected Path directory;
    protected String url;
    protected Leasehold client;
    protected Leasehold other;

    protected WithClients() {
    }

    @BeforeEach
    void connect() {
        url = "sqlite:" + directory.resolve("locks.db");
        client = Leasehold.connect(url);
        other = Leasehold.connect(url);
    }

    @AfterEach
    void disconnect() {
        client.close();
        other.close();
    }

    protected boolean isFree(String name) {
        Snapshot snapshot = other.inspect(name);
        return snapshot.holders().isEmpty() && snapshot.waiters().isEmpty() && snapshot.cooldown().isEmpty();
    }

    protected void awaitWaiters(String name, int count) throws Exception {
        Await.until(() -> other.inspect(name).waiters().size() == count);
    }
}
