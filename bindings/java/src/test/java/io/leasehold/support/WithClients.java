package io.leasehold.support;

import io.leasehold.Leasehold;
import io.leasehold.Snapshot;
import java.nio.file.Path;
import java.util.List;
import java.util.stream.Stream;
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
        url = SqliteFiles.newUrl();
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

    /** Runs the command on this store. */
    protected void cli(String... arguments) throws Exception {
        String[] all = Stream.concat(Stream.of(arguments), Stream.of("-s", url)).toArray(String[]::new);
        try (Child command = Child.cli(directory, all)) {
            command.succeed();
        }
    }

    protected List<String> history(String name) throws Exception {
        return History.of(directory, url, name);
    }

    protected void awaitWaiters(String name, int count) throws Exception {
        Await.until(() -> other.inspect(name).waiters().size() == count);
    }
}
