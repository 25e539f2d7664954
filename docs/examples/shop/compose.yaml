x-app: &app
  build: .
  init: true
  secrets: [db_password]
  depends_on:
    migrate: {condition: service_completed_successfully}

services:
  web:
    <<: *app
    ports: ["8000:8000"]
    environment:
      NODE: "{{.Node.Hostname}}" # Swarm fills in the name of the node.
      GUNICORN_CMD_ARGS: --reload
    healthcheck: # The image has no curl, so bash sends the request. A server on 127.0.0.1 alone must not pass.
      test: [CMD, bash, -c, 'exec <>/dev/tcp/127.0.0.2/8000; printf "GET /health HTTP/1.0\r\n\r\n" >&0; grep "200 OK"']
      interval: 3s
      retries: 20
      start_period: 3m
    deploy:
      mode: global # Each node runs one task.
      update_config: {order: start-first, parallelism: 0} # All new tasks start before the old ones stop.
    develop:
      watch:
        - {action: sync, path: app, target: /app}
        - {action: rebuild, path: requirements.txt}
  worker:
    <<: *app
    command: python worker.py
    restart: always
    develop:
      watch: [{action: rebuild, path: app, ignore: [web.py]}]
  migrate:
    <<: *app
    command: python migrate.py
    depends_on:
      db: {condition: service_healthy}
    develop:
      watch: [{action: rebuild, path: app/migrate.py}]
  db:
    image: postgres:17
    environment: {POSTGRES_PASSWORD_FILE: /run/secrets/db_password}
    secrets: [db_password]
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck: {test: [CMD, pg_isready, -h, 127.0.0.1, -U, postgres], interval: 3s, start_period: 3m}
    deploy: {endpoint_mode: dnsrr} # Clients connect to the one task directly, without a virtual IP.

secrets:
  db_password: {file: db_password.txt}

volumes:
  data:
