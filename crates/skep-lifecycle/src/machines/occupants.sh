# shellcheck shell=sh
# Prints what an engine has before its host joins a cluster, each with a word in front. A stopped engine prints nothing.
exec 2>/dev/null
format='container {"Names": [{{json .Name}}], "Labels": {{json .Config.Labels}}, "Mounts": {{json .Mounts}},'
format=$format' "Restart": {{json .HostConfig.RestartPolicy.Name}}, "Bindings": {{json .HostConfig.PortBindings}} }'
docker ps --quiet | xargs -r docker container inspect --format "$format" || :
docker network ls --filter scope=local --format 'network {{.Name}} {{.Label "com.docker.compose.project"}}' || :
docker volume ls --format 'volume {{.Name}}' || :
