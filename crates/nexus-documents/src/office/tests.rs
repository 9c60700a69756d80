//! Tests each format with a small document that has the content which is easily lost.

use std::io::{Cursor, Write};

use zip::write::SimpleFileOptions;

use crate::{Format, omissions};

const OOXML: &str = "http://schemas.openxmlformats.org";

/// Reads a document whose name does not reveal its format.
fn read(bytes: &[u8]) -> String {
    crate::text(Format::of(Format::Plain, bytes).unwrap(), bytes).unwrap()
}

/// Packs parts into an archive, and replaces ` NS` in them with namespace declarations.
fn pack(parts: &[(&str, &str)]) -> Vec<u8> {
    let mut namespaces = format!(
        " xmlns:w='{OOXML}/wordprocessingml/2006/main' xmlns:m='{OOXML}/officeDocument/2006/math' \
         xmlns:p='{OOXML}/presentationml/2006/main' xmlns:a='{OOXML}/drawingml/2006/main' \
         xmlns:r='{OOXML}/officeDocument/2006/relationships'"
    );
    for name in ["office", "text", "style", "drawing", "table"] {
        namespaces += &format!(" xmlns:{name}='urn:oasis:names:tc:opendocument:xmlns:{name}:1.0'");
    }
    let mut archive = zip::ZipWriter::new(Cursor::new(Vec::new()));
    let stored = SimpleFileOptions::DEFAULT.compression_method(zip::CompressionMethod::Stored);
    for (name, xml) in parts {
        archive.start_file(*name, stored).unwrap();
        write!(archive, "{}", xml.replace(" NS", &namespaces)).unwrap();
    }
    archive.finish().unwrap().into_inner()
}

/// Returns a part of relationships, whose ids are the same as their targets.
fn links(targets: &[(&str, &str)]) -> String {
    let mut xml = format!("<Relationships xmlns='{OOXML}/package/2006/relationships'>");
    for (kind, part) in targets {
        let kind = format!("{OOXML}/officeDocument/2006/relationships/{kind}");
        xml += &format!("<Relationship Id='{part}' Type='{kind}' Target='{part}'/>");
    }
    xml + "</Relationships>"
}

fn compound_file(streams: &[(&str, &[u8])]) -> Vec<u8> {
    let file = cfb::CompoundFile::create_with_version(cfb::Version::V3, Cursor::new(Vec::new()));
    let mut file = file.unwrap();
    for (name, bytes) in streams {
        file.create_stream(name).unwrap().write_all(bytes).unwrap();
    }
    file.into_inner().into_inner()
}

/// Reads a Word file, in whose XML `{text}` stands for a run.
fn word(body: &str, others: &[(&str, &str)]) -> String {
    let body = format!("<w:document NS><w:body>{body}</w:body></w:document>");
    let main = links(&[("officeDocument", "word/document.xml")]);
    let parts = [
        &[("_rels/.rels", &*main), ("word/document.xml", &*body)],
        others,
    ]
    .concat();
    let runs = |xml: &str| xml.replace('{', "<w:r><w:t>").replace('}', "</w:t></w:r>");
    let parts = Vec::from_iter(parts.iter().map(|(name, xml)| (*name, runs(xml))));
    read(&pack(&Vec::from_iter(
        parts.iter().map(|it| (it.0, &*it.1)),
    )))
}

#[test]
fn word_keeps_numbers_apart_and_drops_tracked_deletions() {
    let body = "<w:p>{10}<w:r><w:noBreakHyphen/></w:r>{15 or 10}
        <w:r><w:rPr><w:vertAlign w:val='superscript'/></w:rPr><w:t>6</w:t></w:r>{ }
        <w:r><w:sym w:font='Symbol' w:char='F06D'/></w:r>{g }
        <w:moveFrom>{moved}</w:moveFrom><w:del>{deleted}</w:del><w:ins>{if }</w:ins>
        <m:oMath><m:f><m:num><m:r><m:t>1</m:t></m:r></m:num>
        <m:den><m:r><m:t>2</m:t></m:r></m:den></m:f></m:oMath></w:p>
        <w:tbl><w:tr><w:trPr><w:del/></w:trPr><w:tc><w:p>{deleted}</w:p></w:tc></w:tr>
        <w:sdt><w:sdtContent><w:tr><w:tc><w:p>{a|b}</w:p></w:tc><w:tc><w:p>{c}</w:p></w:tc></w:tr>
        </w:sdtContent></w:sdt></w:tbl>";
    assert_eq!(
        word(body, &[]),
        "10-15 or 10⁶ μg if $\\frac{1}{2}$\n\n| a\\|b | c |\n| --- | --- |\n\n"
    );
}

#[test]
fn word_has_the_answers_of_forms_and_decodes_fonts_of_symbols() {
    let fields = [
        "<w:checkBox><w:default w:val='0'/><w:checked/></w:checkBox>",
        "<w:checkBox><w:default w:val='1'/><w:checked w:val='0'/></w:checkBox>",
        "<w:ddList><w:result w:val='1'/><w:listEntry w:val='1'/><w:listEntry w:val='5'/></w:ddList>",
    ];
    let mut body = String::from("<w:p>");
    for field in fields {
        body += &format!(
            "<w:r><w:fldChar w:fldCharType='begin'><w:ffData>{field}</w:ffData></w:fldChar></w:r>
             <w:r><w:fldChar w:fldCharType='end'/></w:r>{{ }}"
        );
    }
    body += "<w:r><w:rPr><w:rFonts w:ascii='Symbol'/></w:rPr><w:t>m</w:t></w:r>{g }
        <w:r><w:sym w:font='Wingdings' w:char='F0FE'/></w:r></w:p>";
    assert_eq!(word(&body, &[]), "☒ ☐ 5 μg ☑\n\n");
}

#[test]
fn word_has_clause_numbers_notes_comments_and_headers() {
    let body = "<w:p><w:pPr><w:numPr><w:numId w:val='1'/></w:numPr></w:pPr>{Rent}</w:p>
        <w:p><w:pPr><w:numPr><w:numId w:val='1'/></w:numPr><w:rPr><w:del/></w:rPr></w:pPr></w:p>
        <w:p><w:pPr><w:numPr><w:numId w:val='2'/></w:numPr></w:pPr>{Notice}
        <w:r><w:footnoteReference w:id='5'/></w:r></w:p><w:altChunk/><w:altChunk/>";
    let numbering = "<w:numbering NS><w:abstractNum w:abstractNumId='0'><w:lvl w:ilvl='0'>
        <w:start w:val='7'/><w:numFmt w:val='decimal'/><w:lvlText w:val='§ %1'/></w:lvl>
        </w:abstractNum><w:num w:numId='1'><w:abstractNumId w:val='0'/></w:num>
        <w:num w:numId='2'><w:abstractNumId w:val='0'/></w:num></w:numbering>";
    let notes =
        "<w:footnotes NS><w:footnote w:id='5'><w:p>{By post}</w:p></w:footnote></w:footnotes>";
    let comments =
        "<w:comments NS><w:comment w:author='Ada'><w:p>{Why?}</w:p></w:comment></w:comments>";
    let text = word(
        body,
        &[
            ("word/numbering.xml", numbering),
            ("word/footnotes.xml", notes),
            ("word/comments.xml", comments),
            ("word/header1.xml", "<w:hdr NS><w:p>{Draft}</w:p></w:hdr>"),
            ("word/footer1.xml", "<w:ftr NS><w:p>"),
        ],
    );
    for expected in [
        "§ 7 Rent\n§ 8 Notice[^1]",
        "[^1]: By post",
        "by Ada: Why?",
        "footers\n\nDraft",
    ] {
        assert!(text.contains(expected), "{text}");
    }
    assert_eq!(
        omissions(&text),
        ["embedded document", "damaged content in word/footer1.xml"]
    );
}

#[test]
fn slides_are_pages_with_their_charts_and_smart_art() {
    let list = "<p:presentation NS><p:sldIdLst><p:sldId id='1' r:id='lost.xml'/>
        <p:sldId id='2' r:id='s.xml'/></p:sldIdLst></p:presentation>";
    let slide = "<p:sld NS><p:cSld><p:spTree><p:sp><p:txBody><a:p><a:r><a:t>CO</a:t></a:r>
        <a:r><a:rPr baseline='-25000'/><a:t>2</a:t></a:r></a:p></p:txBody></p:sp>
        <p:graphicFrame><chart r:id='c.xml'/></p:graphicFrame>
        <p:graphicFrame><relIds r:dm='d.xml'/></p:graphicFrame></p:spTree></p:cSld></p:sld>";
    let chart = "<chart><title><t>R&amp;D</t></title><ser><tx><v>Share</v></tx>
        <cat><pt idx='0'><v>East</v></pt><pt idx='1'><v>West</v></pt></cat>
        <val><formatCode>0%</formatCode><pt idx='1'><v>0.25</v></pt></val></ser></chart>";
    let text = read(&pack(&[
        ("ppt/presentation.xml", list),
        (
            "ppt/_rels/presentation.xml.rels",
            &links(&[("slide", "s.xml"), ("slide", "lost.xml")]),
        ),
        ("ppt/s.xml", slide),
        (
            "ppt/_rels/s.xml.rels",
            &links(&[("chart", "c.xml"), ("diagramData", "d.xml")]),
        ),
        ("ppt/c.xml", chart),
        (
            "ppt/d.xml",
            "<pt><p><t>Plan</t></p><p><t>Build</t></p></pt>",
        ),
    ]));
    assert_eq!(
        text,
        "[not read: damaged slide]\n\n\u{c}\nCO₂\n\nR&D\n\n\
         | | Share |\n| --- | --- |\n| East | |\n| West | 25% |\n\nPlan\nBuild\n\n\u{c}\n"
    );
}

#[test]
fn cells_have_the_values_that_excel_shows() {
    let cases = [
        (1.5625, "[h]:mm", "37:30"),
        (37.75 / 24.0, "[h]:mm", "37:45"),
        (0.333_333_333_333_333, "[h]:mm:ss", "8:00:00"),
        (9.5 / 24.0, "h:mm", "9:30"),
        (1067.0, "00000", "01067"),
        (0.125, "0.0%", "12.5%"),
        (1.005, "0.00", "1.01"),
        (-1250.5, "#,##0.00 [$€-407]", "-1,250.50 €"),
        (-5.0, "0.0_);[Red](0.0)", "(5.0)"),
        (-5.0, "0.0;@", "-5.0"),
        (-5.0, "0.0;[Red]0.0", "-5.0"),
        (-5.0, "0.0;[Red]-0.0", "-5.0"),
        (-5000.0, "[&gt;=1000]0.0,\\K;0", "-5000"),
        (-0.25, "[h]:mm", "-6:00"),
        (46_112.999_999_99, "yyyy-mm-dd hh:mm", "2026-04-01 00:00"),
        (
            5_551_234_567.0,
            "[&lt;=9999999]###-####;(###) ###-####",
            "(555) 123-4567",
        ),
        (46112.0, "d mmm yyyy", "31 Mar 2026"),
        (46112.0, "dd.mm.yyyy", "31.03.2026"),
        (0.1 + 0.2, "General", "0.3"),
        (4_006_381_333_931.0, "General", "4006381333931"),
    ];
    let [mut codes, mut styles, mut cells] = [const { String::new() }; 3];
    for (index, (value, code, _)) in cases.iter().enumerate() {
        codes += &format!("<numFmt numFmtId='{}' formatCode='{code}'/>", 170 + index);
        styles += &format!("<xf numFmtId='{}'/>", 170 + index);
        cells += &format!("<c s='{index}'><v>{value}</v></c>");
    }
    // The first formula has no saved result, and the result of the second is empty.
    cells += "<c><f>A1+B1</f><v/></c><c t='str'><f>T(1)</f><v></v></c>";
    let styles = format!("<numFmts>{codes}</numFmts><cellXfs>{styles}</cellXfs>");
    let text = read(&pack(&[
        (
            "_rels/.rels",
            &links(&[("officeDocument", "xl/workbook.xml")]),
        ),
        (
            "xl/workbook.xml",
            "<workbook NS><sheets><sheet name='S' r:id='s.xml'/></sheets></workbook>",
        ),
        (
            "xl/_rels/workbook.xml.rels",
            &links(&[("worksheet", "s.xml")]),
        ),
        (
            "xl/styles.xml",
            &format!("<styleSheet>{styles}</styleSheet>"),
        ),
        (
            "xl/s.xml",
            &format!("<worksheet><sheetData><row>{cells}</row></sheetData></worksheet>"),
        ),
    ]));
    let expected = format!(
        "## S\n\n| {} | =A1+B1 |\n",
        cases.map(|case| case.2).join(" | ")
    );
    assert!(text.starts_with(&expected), "{text}");
}

#[test]
fn open_document_has_superscripts_comments_and_slides_but_no_deletions() {
    let read = |body: &str| {
        let content = format!(
            "<office:document-content NS><style:style style:name='up'>
             <style:text-properties style:text-position='super 58%'/></style:style>
             <office:body>{body}</office:body></office:document-content>"
        );
        read(&pack(&[
            ("mimetype", "application/vnd.oasis.opendocument.text"),
            ("content.xml", &content),
        ]))
    };
    let text = "<office:text><text:tracked-changes><text:p>deleted</text:p></text:tracked-changes>
        <text:p>10<text:span text:style-name='up'>-6</text:span><office:annotation>
        <date>2026</date><text:p>Sure?</text:p></office:annotation></text:p></office:text>";
    assert_eq!(read(text), "10⁻⁶\n\n# Comments\n\nComment: Sure?\n\n");
    let slides = "<office:presentation><drawing:page/><drawing:page><drawing:rect>
        <text:p>Two</text:p></drawing:rect></drawing:page></office:presentation>";
    assert_eq!(read(slides), "\u{c}\nTwo\n\n\u{c}\n");
}

#[test]
fn rtf_and_epub_are_read() {
    let rtf = br"{\rtf1 {\b 10}{\super 6}{\deleted  old} C:\\b{\*\annotation Why?}\par}";
    assert_eq!(read(rtf), "10⁶ C:\\b\n\nWhy?\n\n");
    assert_eq!(
        omissions(&read(&rtf[..20])),
        ["the end of a truncated file"]
    );
    let contents = "<package><manifest><item id='a' href='a.xhtml'/></manifest>
        <spine><itemref idref='a'/></spine></package>";
    let book = pack(&[
        ("mimetype", "application/epub+zip"),
        (
            "META-INF/container.xml",
            "<container><rootfile full-path='book.opf'/></container>",
        ),
        ("book.opf", contents),
        (
            "a.xhtml",
            "<html><body><p>1<sup>st</sup>: 2<sup><i>n</i></sup></p></body></html>",
        ),
    ]);
    assert_eq!(read(&book), "1st: 2^n\n\n");
}

#[test]
fn a_doc_file_has_superscripts_and_headers_but_no_deletions() {
    let numbers = |all: &[u32]| Vec::from_iter(all.iter().flat_map(|it| it.to_le_bytes()));
    let mut main = vec![0; 2048];
    let mut put = |at: usize, bytes: &[u8]| main[at..at + bytes.len()].copy_from_slice(bytes);
    put(0, b"\xec\xa5");
    put(0x18, &numbers(&[1024, 1037])); // where the text is
    put(0x4c, &numbers(&[7, 0, 6])); // the lengths of the body, the notes and the headers
    put(0xfa, &numbers(&[0, 12])); // where the list of formatting pages is
    put(1024, b"106old\rDraft\r");
    // The formatting page has a bold, a raised and a deleted run.
    put(1536, &numbers(&[1024, 1026, 1027, 1030]));
    put(1552, &[50, 52, 54]);
    put(1636, b"\x03\x35\x08\x01\x03\x48\x2a\x01\x03\x00\x08\x01");
    put(2047, &[3]);
    let file = compound_file(&[
        ("WordDocument", &main),
        ("0Table", &numbers(&[1024, 1030, 3])),
    ]);
    assert_eq!(read(&file), "10⁶\n\nDraft\n\n");
}

/// The sample was written by xlwt. Its last row is hidden.
#[test]
fn an_xls_file_has_formatted_values_and_hidden_rows() {
    assert_eq!(
        read(include_bytes!(
            "../../../../tests/samples/documents/hours.xls"
        )),
        "## Hours\n\n| Postcode | Worked |\n| --- | --- |\n| 01067 | 37:30:00 |\n\n"
    );
}

#[test]
fn a_workbook_is_compared_by_its_cells_formulas_and_embedded_files() {
    let main = format!("xmlns='{OOXML}/spreadsheetml/2006/main'");
    let workbook = format!(
        "<workbook {main} NS><sheets><sheet name='Fees' sheetId='1' state='hidden' r:id='s.xml'/>\
         </sheets></workbook>"
    );
    let sheet = format!(
        "<worksheet {main}><sheetData><row r='2'><c r='A2' t='inlineStr'><is><t>1</t></is></c>\
         <c r='B2'><v>1.5</v></c><c r='AA2'><f>B2*2</f><v>3</v></c></row></sheetData></worksheet>"
    );
    let bytes = pack(&[
        (
            "_rels/.rels",
            &links(&[("officeDocument", "xl/workbook.xml")]),
        ),
        ("xl/workbook.xml", &workbook),
        (
            "xl/_rels/workbook.xml.rels",
            &links(&[("worksheet", "s.xml")]),
        ),
        ("xl/s.xml", &sheet),
        ("xl/vbaProject.bin", "macro"),
    ]);
    let text = crate::comparable_text(Format::Office, &bytes).unwrap();
    for expected in [
        "Fees!A2: \"1\"\nFees!B2: 1.5\nFees!AA2: =B2*2 → 3\n",
        "Hidden sheet: Fees\n",
        "xl/vbaProject.bin: [5 bytes, BLAKE3 ",
    ] {
        assert!(text.contains(expected), "{text}");
    }
}

#[test]
fn fingerprints_change_with_everything_but_the_text_of_the_body() {
    let of = |body: &str, comment: &str| {
        let bytes = pack(&[("word/document.xml", body), ("word/comments.xml", comment)]);
        crate::fingerprints(Format::Office, &bytes).unwrap()
    };
    let (body, comment) = ("<w:r><w:t>1</w:t></w:r>", "<w:t>Yes</w:t>");
    let before = of(body, comment);
    assert_eq!(of("<w:r><w:t>9</w:t></w:r>", comment), before);
    for (after, what) in [
        (
            of("<w:r><w:vanish/><w:t>9</w:t></w:r>", comment),
            "formatting",
        ),
        (of(body, "<w:t>No</w:t>"), "comments"),
    ] {
        let changed = Vec::from_iter(after.lines().filter(|line| !before.contains(line)));
        assert!(
            changed.len() == 1 && changed[0].contains(what),
            "{changed:?}"
        );
    }
}
