# Only one `make` loads the fixtures at a time, across all checkouts and jobs.
# Without --required, make could go on after a paused or half-finished load.
.PHONY: fixtures load
fixtures:
	leasehold run db:fixtures --required --wait forever -- $(MAKE) load

load:
	./load-fixtures.sh
