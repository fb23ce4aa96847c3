# Defines `debian`: `apt-get` with private package lists in the directory `apt`.
debian() {
    apt-get -qq -o Dir::Etc::SourceList="$PWD/apt/sources.list" -o Dir::Etc::SourceParts=- \
        -o Dir::State::Lists="$PWD/apt/lists" -o Dir::Cache="$PWD/apt/cache" -o APT::Sandbox::User= "$@"
}

mkdir -p apt/lists/partial apt/cache/archives/partial
for kind in deb deb-src; do
    for suite in "debian trixie" "debian-security trixie-security"; do
        echo "$kind [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/$suite main"
    done
done >apt/sources.list
debian update
