<configuration>
  <appender name="console" class="ch.qos.logback.core.ConsoleAppender">
    <encoder><pattern>%level %logger: %msg%n%nopex</pattern></encoder>
  </appender>
  <logger name="io.leasehold" level="INFO"/>
  <root level="ERROR"><appender-ref ref="console"/></root>
</configuration>
