package io.leasehold;

import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.lang.System.Logger.Level;
import java.nio.charset.StandardCharsets;
import java.nio.file.DirectoryStream;
import java.nio.file.Files;
import java.nio.file.InvalidPathException;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;

/** Loads the native library from the jar, or from the file that a system property names. */
final class NativeLibrary {
    private static final String FILE_PROPERTY = "leasehold.library";
    private static final String DIRECTORY_PROPERTY = "leasehold.tmpdir";
    private static final String PREFIX = "leasehold-jni-";
    private static final String SUFFIX = ".so";
    /** A copy exists only while it is being loaded, so one of this age belongs to a JVM that was killed then. */
    private static final Duration ABANDONED_AFTER = Duration.ofMinutes(10);
    private static final String HINT = "set -D" + DIRECTORY_PROPERTY
            + "=DIRECTORY to one that is writable and not mounted noexec, or -D" + FILE_PROPERTY
            + "=FILE to a library built for this system";

    private static boolean loaded;

    private NativeLibrary() {
    }

    /** Loads the library once. After a failure, the next call tries again and so gives the same exception. */
    static synchronized void load() {
        if (loaded) {
            return;
        }
        String file = System.getProperty(FILE_PROPERTY, "");
        String directory = System.getProperty(DIRECTORY_PROPERTY, "");
        directory = directory.isEmpty() ? System.getProperty("java.io.tmpdir") : directory;
        try {
            if (file.isEmpty()) {
                loadCopy(Path.of(directory).toAbsolutePath());
            } else {
                System.load(Path.of(file).toAbsolutePath().toString());
            }
            checkVersion();
        } catch (IOException error) {
            throw failure("it cannot be written to " + directory + ": " + error, error);
        } catch (UnsatisfiedLinkError | InvalidPathException error) {
            throw failure(explain(String.valueOf(error.getMessage())), error);
        }
        loaded = true;
    }

    /** Puts the likely cause before a message of the dynamic linker. */
    private static String explain(String message) {
        if (message.contains("GLIBC_")) {
            return "this system's C library is too old: " + message;
        }
        return message.contains("failed to map segment") ? "its directory is mounted noexec: " + message : message;
    }

    private static void loadCopy(Path directory) throws IOException {
        String platform = System.getProperty("os.name") + "-" + System.getProperty("os.arch");
        try (InputStream library = Native.class.getResourceAsStream("native/" + platform + "/libleasehold_java.so")) {
            if (library == null) {
                throw new UnsatisfiedLinkError("this jar has none for " + platform);
            }
            Path copy = Files.createTempFile(directory, PREFIX, SUFFIX);
            try {
                try (OutputStream output = Files.newOutputStream(copy)) {
                    library.transferTo(output);
                }
                System.load(copy.toString());
            } finally {
                // A loaded library stays mapped without its file.
                Files.deleteIfExists(copy);
            }
        }
        removeAbandonedCopies(directory);
    }

    private static void removeAbandonedCopies(Path directory) {
        try (DirectoryStream<Path> copies = Files.newDirectoryStream(directory, PREFIX + "*" + SUFFIX)) {
            for (Path copy : copies) {
                if (Instant.ofEpochMilli(copy.toFile().lastModified()).isBefore(Instant.now().minus(ABANDONED_AFTER))
                        && !copy.toFile().delete()) {
                    Logs.LOGGER.log(Level.DEBUG, "cannot remove {0}", copy);
                }
            }
        } catch (IOException error) {
            Logs.LOGGER.log(Level.DEBUG, "cannot list " + directory, error);
        }
    }

    /** Requests and replies have no stable format, so both sides must be of one release. */
    private static void checkVersion() throws IOException {
        try (InputStream resource = Native.class.getResourceAsStream("version.txt")) {
            if (resource == null) {
                throw new UnsatisfiedLinkError("the jar lacks io/leasehold/version.txt");
            }
            String expected = new String(resource.readAllBytes(), StandardCharsets.UTF_8).strip();
            String actual = Native.invoke(Native::version, Native.NO_HANDLE).text();
            if (!actual.equals(expected)) {
                throw new UnsatisfiedLinkError("it is version " + actual + ", but the jar is version " + expected);
            }
        }
    }

    private static ConfigException failure(String reason, Throwable cause) {
        ConfigException failure =
                new ConfigException(new Errors.Basics("LH0080", "cannot load the native library: " + reason, HINT));
        failure.initCause(cause);
        return failure;
    }
}
