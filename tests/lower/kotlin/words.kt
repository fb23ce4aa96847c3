// Classes, interfaces, closures, collections, strings, exceptions and coroutines, with much garbage.
// words.wasm is the output of Kotlin 2.4.20, with its standard library (Apache-2.0):
//
//   options="-Xwasm-target=wasm-wasi -libraries kotlin-stdlib-wasm-wasi.klib -ir-output-name words"
//   kotlinc-wasm $options -ir-output-dir klib words.kt
//   kotlinc-wasm $options -ir-output-dir out -Xir-produce-js -Xir-dce -Xinclude=klib/words.klib
//   wasm-tools strip -a out/words.wasm -o words.wasm

sealed interface Tree
object Leaf : Tree
class Branch(val left: Tree, val right: Tree) : Tree

fun grow(depth: Int): Tree = if (depth == 0) Leaf else Branch(grow(depth - 1), grow(depth - 1))

fun count(tree: Tree): Int = when (tree) {
    Leaf -> 1
    is Branch -> count(tree.left) + count(tree.right)
}

data class Reading(val city: String, val rain: Double)

fun parse(line: String): Reading {
    val (city, rain) = line.split(",")
    return Reading(city, rain.toDouble())
}

fun main() {
    val kept = grow(12)
    println("trees ${(1..40).sumOf { count(grow(10)) }} ${count(kept)}")

    val cities = listOf("Oslo", "Rome", "Lima")
    val lines = (1..3000).map { "${cities[it % 3]},${if (it % 100 == 0) "dry" else it / 4.0}" }
    var unreadable = 0
    val readings = lines.mapNotNull {
        try { parse(it) } catch (error: NumberFormatException) { unreadable++; null }
    }
    readings.groupBy { it.city }.entries.sortedBy { it.key }.forEach { (city, all) ->
        println("$city ${all.size} ${all.sumOf { it.rain }}")
    }
    println("unreadable $unreadable")

    val fibonacci = sequence {
        var pair = 0L to 1L
        while (true) { yield(pair.first); pair = pair.second to pair.first + pair.second }
    }
    println(fibonacci.drop(80).take(2).toList())
    println(Regex("[a-z]+(\\d+)").findAll("ab12 cd345").joinToString { it.groupValues[1] })
}
