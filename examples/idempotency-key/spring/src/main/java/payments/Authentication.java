package payments;

import jakarta.servlet.FilterChain;
import jakarta.servlet.ServletException;
import jakarta.servlet.http.HttpFilter;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletRequestWrapper;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.security.Principal;
import java.util.Map;
import org.springframework.stereotype.Component;

/** Stands in for your authentication, such as Spring Security. */
@Component
class Authentication extends HttpFilter {
    private static final Map<String, String> ACCOUNTS = Map.of("Bearer ada", "1", "Bearer bob", "2");

    @Override
    protected void doFilter(HttpServletRequest request, HttpServletResponse response, FilterChain chain)
            throws IOException, ServletException {
        String token = request.getHeader("Authorization");
        if (token == null || !ACCOUNTS.containsKey(token)) {
            response.setStatus(HttpServletResponse.SC_UNAUTHORIZED);
            return;
        }
        HttpServletRequest authenticated = new HttpServletRequestWrapper(request) {
            @Override
            public Principal getUserPrincipal() {
                return () -> ACCOUNTS.get(token);
            }
        };
        chain.doFilter(authenticated, response);
    }
}
