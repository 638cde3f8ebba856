package io.leasehold.support;

import java.io.File;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.UUID;
import java.util.stream.Stream;

/** Stores that last until the JVM exits, because a closed client still renews the leases that a test has left. */
final class SqliteFiles {
    private static final Path DIRECTORY = createUntilExit();

    private SqliteFiles() {
    }

    static String newUrl() {
        return "sqlite:" + DIRECTORY.resolve(UUID.randomUUID() + ".db");
    }

    private static Path createUntilExit() {
        try {
            // The JVM ignores this variable, which may name a directory in memory.
            Path parent = Path.of(System.getenv().getOrDefault("TMPDIR", System.getProperty("java.io.tmpdir")));
            Path stores = Files.createTempDirectory(parent, "leasehold-stores");
            Runtime.getRuntime().addShutdownHook(new Thread(() -> delete(stores.toFile())));
            return stores;
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    private static void delete(File file) {
        Stream.ofNullable(file.listFiles()).flatMap(Stream::of).forEach(SqliteFiles::delete);
        file.delete();
    }
}
