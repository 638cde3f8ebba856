package io.leasehold.spring;

import static org.assertj.core.api.Assertions.assertThat;

import com.alibaba.druid.filter.config.ConfigFilter;
import com.alibaba.druid.filter.config.ConfigTools;
import com.alibaba.druid.pool.DruidDataSource;
import com.alibaba.druid.util.DruidPasswordCallback;
import io.leasehold.Lease;
import io.leasehold.Leasehold;
import io.leasehold.support.Environment;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.function.Consumer;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.springframework.boot.LazyInitializationBeanFactoryPostProcessor;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.core.io.ClassPathResource;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;

/** Which store the properties select, except for Redis. */
class StoreTest extends WithContext {
    static List<URI> databases() {
        return Environment.urls().stream().filter(url -> url.matches("(postgres|mysql|mariadb):.*")).map(URI::create)
                .toList();
    }

    private static String jdbcUrl(URI store) {
        return (store.getScheme().equals("postgres") ? "jdbc:postgresql://" : "jdbc:mariadb://") + store.getHost() + ":"
                + store.getPort() + store.getPath();
    }

    private static ApplicationContextRunner withDataSource(String... properties) {
        return unconfigured().withPropertyValues("leasehold.store=datasource").withPropertyValues(properties)
                .withConfiguration(boot("jdbc.autoconfigure.DataSourceAutoConfiguration",
                        "autoconfigure.jdbc.DataSourceAutoConfiguration"));
    }

    static ApplicationContextRunner withDataSource(URI store) {
        String[] login = store.getUserInfo().split(":", 2);
        return withDataSource("spring.datasource.url=" + jdbcUrl(store), "spring.datasource.username=" + login[0],
                "spring.datasource.password=" + login[1]);
    }

    /** Checks that the application's locks exclude a client of this URL. */
    static void assertShares(ApplicationContextRunner application, String url) {
        application.run(context -> {
            try (Leasehold node = Leasehold.connect(url);
                    Lease lease = context.getBean(Leasehold.class).lock(Environment.newName()).acquire()) {
                assertThat(node.lock(lease.name()).tryAcquire()).isEmpty();
            }
        });
    }

    @Test
    void withoutAStoreTheStartFails() {
        assertThat(failureOf(unconfigured())).contains("Leasehold has no store");
        assertThat(failureOf(unconfigured().withPropertyValues("leasehold.url= ").withInitializer(
                context -> context.addBeanFactoryPostProcessor(new LazyInitializationBeanFactoryPostProcessor()))))
                .contains("Leasehold has no store");
        assertThat(failureOf(withDataSource())).contains("driver is h2");
        assertThat(failureOf(unconfigured().withPropertyValues("leasehold.store=datasource")))
                .contains("no DataSource");
        assertThat(failureOf(unconfigured().withPropertyValues("leasehold.store=reddis"))).contains("must be");
        assertThat(failureOf(application().withPropertyValues("leasehold.store=redis"))).contains("both set");
        assertThat(failureOf(application().withPropertyValues("leasehold.namespace=${STAGE}"))).contains("not set");
        assertThat(failureOf(application().withPropertyValues("leasehold.ttl=30ms"))).contains("from 100ms");
    }

    @Test
    void theCommandsVariableIsAUrlToo() {
        assertShares(unconfigured().withPropertyValues("leasehold.store=" + url), url);
        assertThat(failureOf(application().withPropertyValues("leasehold.store=memory:"))).contains("LH0588");
    }

    @Test
    void theNamespaceAndTheApplicationsNameReachTheStore() {
        application().withPropertyValues("leasehold.namespace=staging", "spring.application.name=shop").run(context -> {
            try (Lease lease = context.getBean(Leasehold.class).lock("x").acquire()) {
                assertThat(other.inspect("staging:" + lease.name()).holders().get(0).program()).isEqualTo("shop");
            }
        });
    }

    @Test
    void aTestNeedsNoServer() {
        withDataSource("leasehold.store=", "leasehold.url=memory:").run(context -> assertThat(
                context.getBean(Leasehold.class).lock("x").tryAcquire()).hasValueSatisfying(Lease::close));
    }

    @Test
    void theApplicationsOwnClientNeedsNoProperties() {
        unconfigured().withBean(Leasehold.class, () -> client)
                .run(context -> assertThat(context).getBean(Leasehold.class).isSameAs(client));
    }

    @ParameterizedTest
    @MethodSource("databases")
    void theDataSourceIsTheStore(URI store, CapturedOutput output) {
        String[] login = store.getUserInfo().split(":", 2);
        assertShares(withDataSource(store).withPropertyValues(
                "spring.datasource.hikari.data-source-properties.tcpKeepAlive=true"), store.toString());
        assertShares(withDataSource().withBean(DataSource.class, () -> new TransactionAwareDataSourceProxy(
                new DriverManagerDataSource(jdbcUrl(store), login[0], login[1]))), store.toString());
        assertShares(withDataSource("spring.datasource.url=" + jdbcUrl(store), "spring.datasource.username=nobody",
                "spring.datasource.password=wrong",
                "leasehold.username=" + login[0], "leasehold.password=" + login[1]), store.toString());
        assertShares(withDataSource(store).withPropertyValues("spring.datasource.url=" + jdbcUrl(store) + "?user="
                + login[0] + "&password=" + login[1]), store.toString());
        assertThat(output).doesNotContain(store.getUserInfo());
    }

    @ParameterizedTest
    @MethodSource("databases")
    @SuppressWarnings("deprecation") // Druid still has the filter, and many applications use it.
    void aDruidPoolIsTheStore(URI store) throws Exception {
        String[] login = store.getUserInfo().split(":", 2);
        assertShares(withDruid(store, pool -> pool.setConnectionProperties(
                "druid.stat.mergeSql=true;tcpKeepAlive=true;password=overridden")), store.toString());

        String[] keys = ConfigTools.genKeyPair(1024);
        String encrypted = ConfigTools.encrypt(keys[0], login[1]);
        assertShares(withDruid(store, pool -> {
            pool.setProxyFilters(List.of(new ConfigFilter()));
            pool.setConnectionProperties("config.decrypt=true;config.decrypt.key=" + keys[1]);
            pool.setPassword(encrypted);
        }), store.toString());

        ApplicationContextRunner asking =
                withDruid(store, pool -> pool.setPasswordCallback(new DruidPasswordCallback()));
        assertThat(failureOf(asking)).contains("Druid's callbacks");
        assertShares(asking.withPropertyValues("leasehold.password=" + login[1]), store.toString());
    }

    private static ApplicationContextRunner withDruid(URI store, Consumer<DruidDataSource> change) {
        return withDataSource().withBean(DataSource.class, () -> {
            DruidDataSource pool = new DruidDataSource();
            pool.setUrl(jdbcUrl(store));
            pool.setUsername(store.getUserInfo().split(":", 2)[0]);
            pool.setPassword(store.getUserInfo().split(":", 2)[1]);
            change.accept(pool);
            return pool;
        });
    }

    @Test
    void aTimeWithoutAUnitFailsTheStart() {
        assertThat(failureOf(application().withPropertyValues(
                "leasehold.timeout=5s", "leasehold.ttl=PT1M", "leasehold.wait-for=0"))).isEmpty();
        assertThat(failureOf(application().withPropertyValues("leasehold.ttl=300")))
                .contains("LH0531", "leasehold.ttl=300 has no unit", "300s");
        assertThat(failureOf(unconfigured().withBean(Leasehold.class, () -> client)
                .withPropertyValues("leasehold.waitFor=10"))).contains("leasehold.wait-for=10 has no unit");
    }

    @Test
    void aFailedStartHasTheHint() {
        assertThat(failureOf(unconfigured().withPropertyValues("leasehold.url=amqp://127.0.0.1:1")))
                .contains("known: sqlite:");
    }

    @Test
    void aDriverOptionThatCannotBeHonouredIsRefusedWithoutSecrets() {
        String failure = failureOf(withDataSource("spring.datasource.username=app",
                "spring.datasource.password=hunter2",
                "spring.datasource.url=" + jdbcUrl(URI.create(Environment.url("postgres"))),
                "spring.datasource.hikari.data-source-properties.sslpassword=hunter3"));
        assertThat(failure).contains("sslpassword").doesNotContain("hunter");
    }

    @Test
    void anIdeFindsThePropertiesAndTheirDefaults() throws Exception {
        String metadata = new ClassPathResource("META-INF/spring-configuration-metadata.json")
                .getContentAsString(StandardCharsets.UTF_8);
        assertThat(metadata).contains("leasehold.wait-for", "\"10s\"", "leasehold.shedlock.respect-pauses",
                "URL of the");
    }
}
