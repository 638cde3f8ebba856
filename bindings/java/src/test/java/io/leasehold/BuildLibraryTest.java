package io.leasehold;

import static org.assertj.core.api.Assertions.assertThat;

import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.attribute.PosixFilePermissions;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** The script with which Maven runs Cargo. A stand-in for Cargo prints what it was given, so nothing is compiled. */
class BuildLibraryTest {
    private static final String CARGO = "#!/bin/sh\necho \"$* [$LEASEHOLD_BUILD_REINSTALL]\"\nexit 7\n";
    private static final String ARGUMENTS = "build --locked --package=leasehold-java --profile=release";

    @TempDir
    Path directory;

    private record Build(int status, String output) {}

    @Test
    void anEmptyListKeepsEveryStore() throws Exception {
        assertThat(build("")).isEqualTo(new Build(7, ARGUMENTS + " []"));
    }

    @Test
    void cargoGetsTheChosenStoresAndTheCommandThatAddsAnother() throws Exception {
        assertThat(build(" SQLite, postgresql mariadb,,mysql,").output())
                .isEqualTo(ARGUMENTS + " --no-default-features --features=sqlite,postgres,mysql"
                        + " [mvn --file bindings/java install -Dstores={stores}]");
    }

    @Test
    void anUnknownStoreStopsTheBuildBeforeCargoRuns() throws Exception {
        Build build = build("redis,oracle");
        assertThat(build.status()).isEqualTo(1);
        assertThat(build.output()).startsWith("unknown store \"oracle\" in -Dstores: choose from sqlite, redis, ");
    }

    private Build build(String stores) throws Exception {
        Path cargo = Files.writeString(directory.resolve("cargo"), CARGO);
        Files.setPosixFilePermissions(cargo, PosixFilePermissions.fromString("rwx------"));
        String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
        ProcessBuilder script = new ProcessBuilder(
                java, "-XX:TieredStopAtLevel=1", "scripts/BuildLibrary.java", "profile=release", "stores=" + stores);
        script.environment().clear();
        script.environment().put("PATH", directory.toString());
        Process process = script.redirectErrorStream(true).start();
        String output = new String(process.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
        return new Build(process.waitFor(), output.strip());
    }
}
