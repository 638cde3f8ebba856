GRANT USAGE ON SCHEMA {schema} TO "{user}";
GRANT SELECT, INSERT, UPDATE, DELETE ON {t}name, {t}claim, {t}ended, {t}mark, {t}record TO "{user}";
GRANT USAGE ON SEQUENCE {t}record_id_seq TO "{user}";
GRANT SELECT, UPDATE ON {t}layout TO "{user}";
GRANT SELECT ON {t}locks TO "{user}";
