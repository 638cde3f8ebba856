# Two schedulers. Each firing succeeds once, on one of them.
services:
  scheduler:
    image: registry.example.org/app:1
    command: ["leasehold", "cron", "--catch-up", "6h", "/etc/crontab.app"]
    environment:
      LEASEHOLD_STORE: redis://redis
      # Fail if no shared store is set. Otherwise each container would lock its own file.
      LEASEHOLD_SCOPE: fleet
    deploy:
      replicas: 2
    restart: unless-stopped
    # Longer than --stop-grace, which is the time between TERM and KILL.
    stop_grace_period: 30s
    depends_on: [redis]
  redis:
    image: redis:7
    # Without persistence, a restart would forget which firings are done.
    command: ["redis-server", "--appendonly", "yes"]
    restart: unless-stopped
    volumes: ["redis-data:/data"]
volumes:
  redis-data:
