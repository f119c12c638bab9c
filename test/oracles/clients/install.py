"""Brings the clients from their registries, each with the ordinary program for it, into a folder of the user's cache."""
import os
import pathlib
import shutil
import subprocess
import sys
import venv

HERE = pathlib.Path(__file__).resolve().parent
CACHE = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache") / "millrace-clients"


def run(*command, **options):
    subprocess.run([str(c) for c in command], check=True, stdout=sys.stderr, **options)


def once(name, declaration, install):
    """Installs into a folder unless that was done from the same declaration."""
    folder, wanted = CACHE / name, (HERE / declaration).read_text()
    stamp = folder / "installed"
    if not stamp.exists() or stamp.read_text() != wanted:
        print(f"installing {name}", file=sys.stderr)
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
        install(folder)
        stamp.write_text(wanted)
    return folder


def go(program, module="."):
    run("go", "build", "-o", f"{CACHE}/go/", f"./{program}", cwd=HERE / module)
    return [f"{CACHE}/go/{program}"]


def python(program):
    def install(folder):
        venv.create(folder, with_pip=True)
        run(folder / "bin/pip", "install", "--quiet", "-r", HERE / "python/requirements.txt")
    return [f"{once('python', 'python/requirements.txt', install)}/bin/python", f"{HERE}/python/{program}.py"]


def classpath():
    def install(folder):
        run("mvn", "-q", "-B", "-f", HERE / "java/pom.xml", "dependency:build-classpath", f"-Dmdep.outputFile={folder}/classpath")
    return (once("java", "java/pom.xml", install) / "classpath").read_text()


def java():
    def compile(folder):
        run("javac", "-cp", classpath(), "-d", folder, HERE / "java/Try.java")
    classes = once("classes", "java/Try.java", compile)
    return ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx256m", "-cp", f"{classes}:{classpath()}", "Try"]


def kafkajs():
    def install(folder):
        shutil.copy(HERE / "js/package.json", folder)
        run("npm", "install", "--silent", "--no-audit", "--no-fund", cwd=folder)
    return ["env", f"NODE_PATH={once('js', 'js/package.json', install)}/node_modules", "node", f"{HERE}/js/try.js"]


def kcat():
    if not shutil.which("kcat"):
        run("apt-get", "install", "-y", "--no-install-recommends", "kcat")
    return [sys.executable, f"{HERE}/python/kcat.py"]


# The command of each client's program, for a broker; what is missing is installed when it is asked for.
CLIENTS = {
    "java": lambda broker: [*java(), broker],
    "console": lambda broker: [sys.executable, f"{HERE}/python/console.py", broker, classpath()],
    "kcat": lambda broker: [*kcat(), broker],
    "confluent": lambda broker: [*python("confluent"), broker],
    "kafka-python": lambda broker: [*python("kafka_python"), broker],
    "franz": lambda broker: [*go("franz"), broker],
    "sarama": lambda broker: [*go("sarama", "go"), broker],
    "segmentio": lambda broker: [*go("segmentio", "go"), broker],
    "kafkajs": lambda broker: [*kafkajs(), broker],
}
