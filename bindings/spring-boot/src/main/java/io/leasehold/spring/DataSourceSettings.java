package io.leasehold.spring;

import com.zaxxer.hikari.HikariDataSource;
import java.sql.SQLException;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.TreeMap;
import java.util.function.Supplier;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.sql.DataSource;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.jdbc.datasource.AbstractDriverBasedDataSource;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.util.ClassUtils;
import org.springframework.util.StringUtils;

/** Reads the settings from the {@code DataSource} bean, which has those of properties, connection details and code. */
final class DataSourceSettings {
    private static final Pattern DRIVER = Pattern.compile("jdbc:([\\w-]+):.*", Pattern.DOTALL);
    private static final String DRUID = "com.alibaba.druid.pool.DruidDataSource";
    private static final String DRUID_CONFIG_FILTER = "com.alibaba.druid.filter.config.ConfigFilter";

    private DataSourceSettings() {
    }

    static StoreSettings read(BeanFactory beans, LeaseholdProperties properties) {
        DataSource source = beans.getBeanProvider(DataSource.class).getIfUnique();
        if (source == null) {
            throw refusal("the application has no DataSource, or several and none is primary");
        }
        try {
            if (source.isWrapperFor(AbstractRoutingDataSource.class)) {
                throw refusal("the DataSource chooses among several databases");
            }
            if (ClassUtils.isPresent("com.zaxxer.hikari.HikariDataSource", DataSourceSettings.class.getClassLoader())
                    && source.isWrapperFor(HikariDataSource.class)) {
                return ofPool(source.unwrap(HikariDataSource.class));
            }
            ClassLoader loader = DataSourceSettings.class.getClassLoader();
            Class<?> druid = ClassUtils.isPresent(DRUID, loader) ? ClassUtils.resolveClassName(DRUID, loader) : null;
            if (druid != null && source.isWrapperFor(druid)) {
                return ofDruid(new Reflected(source.unwrap(druid)), properties);
            }
            if (source.isWrapperFor(AbstractDriverBasedDataSource.class)) {
                AbstractDriverBasedDataSource plain = source.unwrap(AbstractDriverBasedDataSource.class);
                return of(plain.getUrl(), options(plain.getConnectionProperties(), plain.getUsername(),
                        plain.getPassword()), plain.getSchema(), plain.getCatalog());
            }
        } catch (SQLException error) {
            throw refusal("the DataSource does not tell what it wraps");
        }
        throw refusal("the settings of a " + source.getClass().getName() + " cannot be read, as those of HikariCP and"
                + " Druid can");
    }

    private static StoreSettings ofPool(HikariDataSource pool) {
        if (pool.getDataSource() != null || pool.getDataSourceClassName() != null) {
            throw refusal("the pool gets its connections from another DataSource, not from a URL");
        }
        return following(pool::getPassword, of(pool.getJdbcUrl(),
                options(pool.getDataSourceProperties(), pool.getUsername(), pool.getPassword()),
                pool.getSchema(), pool.getCatalog()));
    }

    private static StoreSettings ofDruid(Reflected pool, LeaseholdProperties properties) {
        if (pool.call("getUserCallback") != null && properties.getUsername() == null
                || pool.call("getPasswordCallback") != null && properties.getPassword() == null) {
            throw new IllegalStateException("leasehold.store=datasource cannot use a login from Druid's callbacks. Set"
                    + " leasehold.username and leasehold.password.");
        }
        // This filter decrypts the password, and may load the URL, only when the pool starts.
        if (((List<?>) pool.call("getFilterClassNames")).contains(DRUID_CONFIG_FILTER)) {
            pool.call("init");
        }
        Map<String, String> options = options((Properties) pool.call("getConnectProperties"), null, null);
        // Druid keeps its own settings among the driver's. Unlike in HikariCP, the pool's login wins over theirs.
        options.keySet().removeIf(name -> name.startsWith("druid.") || name.startsWith("config."));
        Supplier<String> password = () -> (String) pool.call("getPassword");
        Optional.ofNullable((String) pool.call("getUsername")).filter(StringUtils::hasLength)
                .ifPresent(user -> options.put("user", user));
        Optional.ofNullable(password.get()).filter(StringUtils::hasLength)
                .ifPresent(secret -> options.put("password", secret));
        return following(password,
                of((String) pool.call("getUrl"), options, null, (String) pool.call("getDefaultCatalog")));
    }

    /** Follows changes of the pool's password, if that is the one in use. */
    private static StoreSettings following(Supplier<String> password, StoreSettings settings) {
        if (settings.password != null && settings.password.equals(password.get())) {
            settings.currentPassword = password;
        }
        return settings;
    }

    private static Map<String, String> options(Properties driverProperties, String user, String password) {
        Map<String, String> options = new TreeMap<>();
        if (driverProperties != null) {
            driverProperties.forEach((name, value) -> options.put(name.toString(), value.toString()));
        }
        options.putIfAbsent("user", user);
        options.putIfAbsent("password", password);
        return options;
    }

    private static StoreSettings of(String url, Map<String, String> options, String schema, String catalog) {
        Matcher matcher = DRIVER.matcher(url == null ? "" : url.strip());
        String driver = matcher.matches() ? matcher.group(1) : "unknown";
        if (!driver.matches("postgresql|mysql|mariadb")) {
            throw refusal("the DataSource's driver is " + driver + ", and locks need a PostgreSQL, MySQL or MariaDB"
                    + " server that all nodes share");
        }
        StoreSettings settings = new StoreSettings(matcher.group());
        // As in the drivers, the URL wins.
        options.keySet().removeIf(name -> url.contains("?" + name + "=") || url.contains("&" + name + "="));
        settings.login(options.remove("user"), options.remove("password"));
        // The store's parser refuses an option that it cannot honour.
        options.forEach(settings::addOption);
        if (driver.equals("postgresql") && schema != null) {
            settings.addOption("schema", schema);
        } else if (!driver.equals("postgresql") && (schema != null || catalog != null)) {
            throw refusal("the DataSource selects its database outside its URL");
        }
        return settings;
    }

    private static IllegalStateException refusal(String reason) {
        return StoreSettings.refusal("datasource", reason);
    }
}
