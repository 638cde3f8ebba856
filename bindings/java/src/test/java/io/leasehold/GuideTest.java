package io.leasehold;

import static org.assertj.core.api.Assertions.assertThat;

import io.leasehold.support.Await;
import io.leasehold.support.Child;
import io.leasehold.support.Environment;
import java.io.Writer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Builds the guides' samples in a Maven project outside the checkout, and runs them from the installed jar. */
class GuideTest {
    private static final String POM = """
            <project>
              <modelVersion>4.0.0</modelVersion>
              <groupId>example</groupId><artifactId>shop</artifactId><version>1</version>
              <properties><maven.compiler.release>17</maven.compiler.release></properties>
              <dependencies>%s</dependencies>
              <build><plugins>
                <plugin><artifactId>maven-resources-plugin</artifactId><version>3.3.1</version></plugin>
                <plugin>
                  <artifactId>maven-compiler-plugin</artifactId><version>3.13.0</version>
                  <configuration><compilerArgs><arg>-Xlint:all</arg><arg>-Werror</arg></compilerArgs></configuration>
                </plugin>
              </plugins></build>
            </project>
            """;
    private static final String FRAGMENTS = """
            import io.leasehold.*;
            import java.nio.file.*;
            import java.sql.*;
            import java.time.*;
            import java.util.*;
            import java.util.concurrent.*;
            import java.util.concurrent.locks.*;
            import java.util.function.*;
            import javax.sql.DataSource;

            public class Fragments {
                public static void main(String[] args) throws InterruptedException {
                    Leasehold client = Leasehold.connect("sqlite:locks.db");
                    { %s }
                }
            }
            """;

    @Test
    void theSamplesRun(@TempDir Path project) throws Exception {
        List<String> samples = new ArrayList<>(blocks("java.md", "java"));
        samples.addAll(blocks("jobs.md", "java"));
        samples.addAll(blocks("../../OLDER_VERSIONS.md", "java"));
        Path sources = Files.createDirectories(project.resolve("src/main/java"));
        Files.writeString(project.resolve("pom.xml"), POM.formatted(blocks("java.md", "xml").get(0)));
        Files.writeString(sources.resolve("Stock.java"), samples.get(0));
        String fragments = String.join("} {", samples.subList(1, samples.size()));
        Files.writeString(sources.resolve("Fragments.java"), FRAGMENTS.formatted(fragments));
        Child.maven(project, "compile");

        String version = Native.invoke(Native::version, Native.NO_HANDLE).text();
        Path jar = Environment.mavenRepository().resolve("io/leasehold/leasehold/" + version)
                .resolve("leasehold-" + version + ".jar");
        String classPath = "target/classes:" + jar;
        assertThat(run(project, Child.java(List.of("-cp", classPath, "Fragments"))))
                .startsWith("importing on ").doesNotContain("WARNING", "stopping")
                .contains("account:42=", "charging", "writing", "built report.pdf", "leading", "led by 10.0.0.7:80",
                        "next export at", "resizing with token", "same receipt: true");
        checkTheFirstExample(project, Child.java(List.of("-cp", classPath, "Stock")));
    }

    /** Takes the example through its error, its success and its loss. */
    private static void checkTheFirstExample(Path project, List<String> command) throws Exception {
        Path file = project.resolve("stock.txt");
        assertThat(run(project, command)).startsWith("cannot update the stock");
        Files.writeString(file, "10\n");
        assertThat(run(project, command)).isEqualTo("7 left\n");
        assertThat(file).hasContent("7");

        // A pipe keeps the work waiting in its read until the lease is broken.
        Files.delete(file);
        run(project, List.of("mkfifo", file.toString()));
        try (Leasehold operator = Leasehold.connect("sqlite:" + project.resolve("locks.db"));
                Child child = new Child(project, Map.of(), command)) {
            Await.until(() -> !operator.inspect("stock").holders().isEmpty());
            try (Writer pipe = Files.newBufferedWriter(file)) {
                operator.breakLease("stock", operator.inspect("stock").holders().get(0).token());
                Files.delete(file);
                pipe.write("10");
            }
            assertThat(child.succeed()).contains("the lock was lost").doesNotContain("7 left");
        }
    }

    private static String run(Path project, List<String> command) throws Exception {
        try (Child child = new Child(project, Map.of(), command)) {
            return child.succeed();
        }
    }

    @Test
    void theJarTheGuideAndTheCommandHaveOneVersion(@TempDir Path directory) throws Exception {
        String version = Native.invoke(Native::version, Native.NO_HANDLE).text();
        assertThat(blocks("java.md", "xml").get(0)).contains("<version>" + version + "</version>");
        try (Child command = Child.cli(directory, "--version")) {
            assertThat(command.succeed()).contains(version);
        }
    }

    /** Loading also compares the library's version with the jar's. */
    @BeforeAll
    static void load() {
        NativeLibrary.load();
    }

    private static List<String> blocks(String page, String language) throws Exception {
        String guide = Files.readString(Environment.root().resolve("docs/guide").resolve(page));
        return Pattern.compile("(?s)```" + language + "\n(.*?)```").matcher(guide).results()
                .map(block -> block.group(1)).toList();
    }
}
